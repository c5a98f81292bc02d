/* SPDX-License-Identifier: Apache-2.0 */
/* Opens files for reading as another process would: in its root directory, and with its rights. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"

struct file_opener {
    int root;                       /* its "/"; symbolic links can't lead out of it */
    const struct credentials *user; /* with ids of our user namespace; NULL: our own rights */
    int user_namespace;             /* in which `user` has its capabilities; -1: ours */
    bool directories;               /* these are opened, too */
};

/* Sets each element of `ret_fds` to a descriptor, which the caller closes, or to a negative errno.
 * -EINVAL: it is not a regular file. Such a file is not opened, so a FIFO can't block and a device
 * notices nothing. Error, after which nothing is open: "system". */
int files_open_as(const struct file_opener *opener, const char *const *paths, size_t count,
                  int *ret_fds, struct error *error);

/* Gives the calling leaf process the rights of `opener->user` for good. Returns 0 or a negative
 * errno. */
int file_opener_assume_rights(const struct file_opener *opener);
