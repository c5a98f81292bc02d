/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How CRIU uses file names in a container. Anybody who may write to the store, and any process that
 * may write to the same directory, can influence where a name leads. So:
 *
 * - No name leads through a link in /proc to a file that CRIU itself has open ("magic" links, see
 *   RESOLVE_NO_MAGICLINKS in openat2(2)).
 * - The name of a file that a process had open leads through no link at all, because the kernel has
 *   shown it without any.
 * - CRIU changes owner and mode only of the file that it has just created, whatever has its name by
 *   then.
 */
#pragma once

#include <stdbool.h>
#include <sys/stat.h>
#include <sys/types.h>

/* These rules apply from this call on. Before it, names are those of CRIU's own files on the
 * host. */
void names_begin(void);

/* Whether open(2) takes a mode as its last argument with these flags. */
bool names_has_mode(int flags);

/* openat(2) by these rules. */
int names_open(int directory, const char *path, int flags, mode_t mode);

/* Whether a path is a link that CRIU itself makes up for a descriptor: "/proc/self/fd/5", with
 * nothing behind it. Images with such names are refused (host/criu/images/check-files.h). */
bool names_is_own_link(const char *path);

/* unlinkat(2) and rename(2) by these rules. */
int names_unlink(int directory, const char *path, int flags);
int names_rename(const char *from, const char *to);

/* Changes the result of the fstatat(2) by which CRIU checks the new owner of a deleted file, if the
 * target could not give it away. */
void names_show_owner(struct stat *st);
