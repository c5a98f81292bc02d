/* SPDX-License-Identifier: Apache-2.0 */
/* Files that each restore writes anew, and that the processes may have open. */
#pragma once

#include <sys/types.h>

#include "base/basic/error.h"

/* Lets CRIU accept any size and mode for files whose names begin with one of `prefixes`, which ends
 * with NULL. `directory` has the images. "criu-images", "disk-full", "system". */
int criu_images_accept_renewed(int directory, const char *const *prefixes, struct error *error);

struct criu_file_mode {
    const char *name; /* NULL ends a list */
    mode_t mode;      /* without the file type */
};

/* Lets CRIU expect these modes for regular files, whatever they were at the checkpoint. The same
 * errors. */
int criu_images_expect_modes(int directory, const struct criu_file_mode *modes,
                             struct error *error);
