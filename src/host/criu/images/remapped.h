/* SPDX-License-Identifier: Apache-2.0 */
/* remap-fpath.img: how CRIU restores files whose names were deleted. For the files of this
 * folder. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* How a file is restored. The numbers are those of the image. */
enum remapped_kind {
    /* By a temporary name, which CRIU removes after it has opened the file. */
    REMAPPED_TO_NAME = 0,
    REMAPPED_TO_GHOST = 1, /* from its contents, which are in an image of their own (a "ghost") */
};

struct remapped_file {
    uint32_t id;    /* in files.img: of the temporary name, or of the file that has a ghost */
    uint32_t ghost; /* number of the image with the contents */
    uint32_t named; /* in files.img: the file by its deleted name */
};

/* Lists the files of one kind, sorted by `id`. Without such an image the list is empty. The caller
 * frees the array. Returns 0 or a negative errno. */
int remapped_files_read(int directory, enum remapped_kind kind, struct remapped_file **ret_files,
                        size_t *ret_count);

/* Finds a file by its id; NULL: none. */
const struct remapped_file *remapped_file_find(const struct remapped_file *files, size_t count,
                                               uint32_t id);

/* The files, by their ids in files.img, whose names were deleted. Another file may have such a name
 * now, so the name must not be used to find the file. */
struct unlinked_files {
    uint32_t *ids; /* sorted */
    size_t count;
};

/* The caller releases the list with unlinked_files_done(). Returns 0 or a negative errno. */
int unlinked_files_read(int directory, struct unlinked_files *ret);
bool unlinked_files_contain(const struct unlinked_files *files, uint32_t id);
void unlinked_files_done(struct unlinked_files *files);
