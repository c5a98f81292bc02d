/* SPDX-License-Identifier: Apache-2.0 */
/* Descriptors that this library opens inside CRIU. */
#pragma once

#include <sys/types.h>

/* openat(2) itself. The C library's function is one that this library replaces. */
int raw_open(int directory, const char *path, int flags, mode_t mode);

/* Duplicates a descriptor to a number above all those that CRIU chooses for restored processes, and
 * closes `fd`. Returns -1 when `fd` is negative or the duplicate can't be made. */
int fd_move_up(int fd);

/* Reads a file of /proc to its end. The caller frees the text, which has no NUL at its end. NULL on
 * failure, or if it is longer than 1 GiB. */
char *fd_read_all(int fd, size_t *ret_length);

/* Returns a descriptor of a new file in memory with this text, at its beginning; -1 on failure. */
int fd_of_text(const char *name, const char *text, size_t length);

/* The descriptor whose number is in an environment variable; -1 when there is no such number. */
int fd_from_environment(const char *variable);
