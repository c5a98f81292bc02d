/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the current names of the file of a unix socket. The kernel reports only the name to which
 * the socket was bound (unix(7)). Some programs bind to a temporary name and rename or link the
 * file afterwards, so that clients never see a socket that does not listen yet.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

enum { SOCKET_FILE_NAMES_MAXIMUM = 16 };

struct socket_file {
    unsigned links; /* number of names that the file has; 0: clients can no longer connect */
    dev_t device;
    ino_t inode;
    char *path; /* the name to which it was bound, updated by renames; may have been removed */
    /* The names that were found. The first is the one to which the socket was bound, if that still
     * exists, or else the one to which it was renamed. `count` is less than `links` if the search
     * did not find all names. */
    char *names[SOCKET_FILE_NAMES_MAXIMUM];
    size_t count;
};

#define SOCKET_FILE_INIT ((struct socket_file){0})

/* State of the search, which all sockets of a process tree share. It limits the total duration. */
struct socket_search {
    int root;       /* descriptor of the root directory of the processes */
    size_t entries; /* number of directory entries examined so far */
};

/*
 * Finds the file of the socket that process `pid` has open as descriptor `fd`. `bound` is the
 * absolute name to which it was bound. The caller releases the result with socket_file_done().
 * -ENOENT: the socket is not bound to a path. Other negative errnos: permission is missing, or the
 * kernel is too old.
 */
int socket_file_find(struct socket_search *search, pid_t pid, int fd, const char *bound,
                     struct socket_file *ret);
void socket_file_done(struct socket_file *file);
