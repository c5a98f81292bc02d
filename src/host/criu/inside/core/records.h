/* SPDX-License-Identifier: Apache-2.0 */
/* Files that Stasis writes among CRIU's images. Each is an array of records of one size. */
#pragma once

#include <stddef.h>

struct records {
    const void *data;
    size_t count;
};

/* Maps the file `name` in the directory `images`; it stays mapped. `size`: bytes of a record. A
 * missing file has no records. Ends CRIU when the file can't be read or has another length. */
struct records records_open(int images, const char *name, size_t size);

/* Appends a record to such a file. `*file` is its descriptor, or -1 to create it. Returns 0 or a
 * negative errno. */
int records_append(int images, const char *name, int *file, const void *record, size_t size);
