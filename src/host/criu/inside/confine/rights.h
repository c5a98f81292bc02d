/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rights with which CRIU restores into a container.
 *
 * The images say which files CRIU opens, creates, removes and gives away, which sockets it binds
 * and connects, and where it changes its root directory. Anybody who may write to the store writes
 * the images, and a list of everything that CRIU does with a name would never be complete. So CRIU
 * becomes the target's user for access to files. It also gives up the capabilities for files and
 * for the machine that the target lacks. Then the kernel decides about each name at the moment when
 * it is used.
 *
 * CRIU's real user id remains root, and its own images and logs are opened as root. Other processes
 * of the target's user can neither trace CRIU nor send it signals.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

/* Takes over the target's rights, which $STASIS_TARGET_RIGHTS names. Does nothing without that
 * variable. Call it when CRIU has entered the container. */
void rights_reduce(void);

enum rights_path {
    /* Any name: with the target's user and capabilities, unless it is in one of CRIU's own
     * directories. */
    RIGHTS_FILE,
    RIGHTS_KERNEL, /* a file of the kernel below a directory of /proc: as root */
    /* A link there: as the target's user, with the capabilities that CRIU needs to follow it. */
    RIGHTS_LINK,
};

/* Opens a file by `opener`, with the rights for its kind. Returns like openat(2). */
typedef int rights_opener(int directory, const char *path, int flags, mode_t mode);
int rights_open(rights_opener *opener, enum rights_path kind, int directory, const char *path,
                int flags, mode_t mode);

/* write(2). For a setting in /proc/sys the kernel checks who writes, not who has opened the file.
 * So settings that were opened as root are written as root. */
ssize_t rights_write(int fd, const void *data, size_t size);

/* fchdir(2), chdir(2) and fstatat(2) with the rights for any name. Return -1 and set errno on
 * failure. */
int rights_enter(int directory);
int rights_change_directory(const char *path);
int rights_stat(int directory, const char *path, struct stat *ret, int flags);

/* Makes a system call with the target's capabilities, because the kernel checks the caller: to
 * receive events from a netlink socket, or to bind to a port below 1024. Returns -1 and sets errno
 * on failure. */
long rights_call(long number, int fd, uintptr_t first, uintptr_t second);

/* ioctl(TIOCSCTTY), which makes a terminal the controlling one. A terminal that belongs to another
 * session can only be taken from the target itself. */
int rights_take_terminal(int fd, uintptr_t by_force);

/* The effective user id that CRIU sees. It refuses to work when that is not root. */
uid_t rights_shown_user(void);
