/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of ldconfig(8), in which the dynamic loader looks for libraries. Each new package
 * changes it, so a start depends only on the answers for the libraries that it has asked for.
 */
#pragma once

#include "host/compare/table.h"

/* Returns a new object that has an array of paths for the name of each 64-bit library, in the
 * loader's order, up to the first that suits each processor. NULL: the file can't be read, or has
 * another format. `handle` may have O_PATH. */
json_t *library_cache_read(int handle);

/* For a row whose member "libraries" has such arrays, also empty ones. */
void library_cache_compare(struct file_row *row, int handle);
