/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a copy have the very output of its caller (base/proc/outputs.h). CRIU opens an inherited
 * pipe again, which fails for a socket, and gives an inherited terminal the settings and the owner
 * of the saved one. It hands over a descriptor untouched only in place of a regular file. So each
 * kind of output becomes such a file in the images, with a name that is no path.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

/* The key by which a restore hands over STDOUT_FILENO or STDERR_FILENO. */
const char *criu_output_key(int stream);

/* Whether a regular file with this name stands for one of them. */
bool criu_is_output_name(const char *name);

struct criu_output {
    uint32_t file; /* its id in files.img */
    int stream;
};

/* `directory` has the images. "criu-images", "disk-full", "system". */
int criu_images_replace_outputs(int directory, const struct criu_output *outputs, size_t count,
                                struct error *error);
