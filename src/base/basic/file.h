/* SPDX-License-Identifier: Apache-2.0 */
/* Files and directories, by descriptor. All descriptors opened here are close-on-exec. Functions
 * return 0 (or a descriptor) or a negative errno. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* Reads a whole small file. `path` is relative to `directory` (AT_FDCWD: to the working directory).
 * The data is zero-terminated, and the caller frees it. -EFBIG: larger than `maximum` bytes. */
int file_read(int directory, const char *path, size_t maximum, char **ret_data, size_t *ret_length);

/* The same for a directory to which other users may write. Reads regular files only: it does not
 * follow a symbolic link (-ELOOP), and refuses a pipe (-EINVAL), because opening one could
 * block. */
int file_read_regular(int directory, const char *name, size_t maximum, char **ret_data,
                      size_t *ret_length);

/* Creates a file with mode 0600, writes its data and syncs it to the disk. -EEXIST: it already
 * exists. */
int file_create_synced(int directory, const char *path, const void *data, size_t length);

/* Returns a name for a temporary file next to PATH: "PATH.<16 random digits>.tmp". The caller frees
 * it. A pid would not do: a program in another pid namespace can have the same one, and write to
 * the same directory. */
char *file_temporary_name(const char *path);

/* Writes a whole small file with mode 0600, and replaces an existing one. After a crash the old or
 * the new file is there, never a part. */
int file_write_atomic(int directory, const char *path, const void *data, size_t length);

/* The same, but does not wait until the disk has made the writes of all other files durable, which
 * can take seconds. The promise after a crash then needs a file system with a journal. */
int file_write_ordered(int directory, const char *path, const void *data, size_t length);

/* Writes all bytes, in as many calls of write(2) as it takes. */
int file_write_all(int fd, const void *data, size_t length);

/* Read or write all bytes at an offset. -ENODATA: the file ends before the last byte. */
int file_read_at(int fd, void *data, size_t length, uint64_t offset);
int file_write_at(int fd, const void *data, size_t length, uint64_t offset);

/* The same, and add the number of bytes that were read or written to `*count`, also on failure. */
int file_read_counted(int fd, void *data, size_t length, uint64_t offset, uint64_t *count);
int file_write_counted(int fd, const void *data, size_t length, uint64_t offset, uint64_t *count);

/* Opens `path` beneath `directory`. A path that leaves the directory or contains a symbolic link is
 * refused (openat2(2), RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS). */
int file_open_beneath(int directory, const char *path, int flags, mode_t mode);

/* Opens `path` like a process whose root directory is `root`: follows symbolic links, which can't
 * lead out of it. Refuses magic links, such as those in /proc/PID/fd. */
int file_open_in_root(int root, const char *path, int flags, mode_t mode);

/* Creates a directory with its missing parents, like mkdir -p. An existing one is a success. */
int directory_create_all(const char *path, mode_t mode);

/* Removes `path` with all its contents. Never follows links and never enters another file system
 * (-EXDEV). A missing path is a success. */
int directory_remove_all(int directory, const char *path);

/* Duplicates a descriptor to the lowest free number that is at least `least`. */
int fd_duplicate(int fd, int least);

/* Closes all descriptors with a number of at least `from`, except those in `kept`. */
void fd_close_others(unsigned from, const int *kept, size_t count);

/* Sets whether programs executed by this process inherit the descriptor. */
int fd_set_inherited(int fd, bool inherited);

/* Waits up to `timeout_msec` (-1: no limit) for one of `events` (poll(2)) or an error on the
 * descriptor. -ETIMEDOUT: neither occurred. Signals neither end nor prolong the wait. */
int fd_wait(int fd, short events, int timeout_msec);

/* Returns the path of an open file as /proc/self/fd shows it, or NULL. The caller frees it. */
char *fd_path(int fd);
