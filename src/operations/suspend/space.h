/* SPDX-License-Identifier: Apache-2.0 */
/* Finds space for the device memory of a suspended tree. */
#pragma once

#include <stdint.h>

#include "base/basic/error.h"

/* Checks that `staged` bytes, which the driver keeps in the processes, fit into host memory. Sets
 * `ret_room` to the bytes that files in `directory` may have besides, at least 1. Errors:
 * "suspend-space", "system". */
int suspend_find_room(const char *directory, uint64_t staged, uint64_t *ret_room,
                      struct error *error);

/* Chooses the path of a new directory below `directory`, which the caller frees. It does not exist
 * yet, so that its name can be recorded first. Error: "system". */
int suspend_choose_directory(const char *directory, char **ret_path, struct error *error);

/* Creates the directory and opens it. Error: "system". */
int suspend_create_directory(const char *path, int *ret_fd, struct error *error);
