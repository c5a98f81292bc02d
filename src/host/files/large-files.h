/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Contents of large files. A single thread writes and reads an archive, which is slow for large
 * files. Their contents are bulk data of the snapshot instead (data/bulk/writer.h), which several
 * threads copy and check; the archive has only their numbers.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

#include "data/bulk/bulk.h"
#include "data/bulk/writer.h"
#include "data/copy/progress.h"

struct large_file;

/* The large files of all archives of one snapshot. */
struct large_files {
    /* Returns the bulk data of the snapshot, and creates it at the first call: most snapshots have
     * no large files. */
    int (*open)(void *context, struct bulk_writer **ret_bulk, struct error *error);
    void *context;
    const struct progress *progress; /* may be NULL */
    uint64_t count;                  /* the last number that was assigned */
    struct large_file *waiting;      /* for large_files_save() */
    size_t waiting_count;
};

/* Returns whether a file is large enough to be saved as bulk data. */
bool large_file_is_worthwhile(const struct statx *st);

/* Finds the next data of any file with holes, from `at` on; both results are `size` if only a hole
 * follows. If the file system can't say where data is, everything is data: zeros are correct for a
 * hole, too. */
void file_find_data(int fd, uint64_t at, uint64_t size, uint64_t *ret_start, uint64_t *ret_end);

/* Adds a file and takes ownership of `fd`, also on failure. May first save the files that were
 * added before. `path` is only for messages. Errors as for large_files_save(). */
int large_files_add(struct large_files *files, int fd, const char *path, const struct statx *st,
                    uint64_t *ret_number, struct error *error);

/* Copies the contents of all added files. Errors: "rootfs-save", "copy-read", "snapshot-write",
 * "disk-full". */
int large_files_save(struct large_files *files, struct error *error);

/* Frees everything, including files that were not saved. */
void large_files_done(struct large_files *files);

/* Checks that the bulk data has all contents of a file. Error: "snapshot-extents". */
int large_file_check(const struct bulk *bulk, uint64_t number, uint64_t size, struct error *error);

struct large_content {
    uint64_t number, size;
};

/* Writes the contents into `fd`, a sparse file that has its final size already. Errors:
 * "snapshot-damaged", "snapshot-read", "copy-write", "disk-full". */
int large_file_load(const struct bulk *bulk, const struct large_content *content, int fd,
                    struct error *error);

/* Creates files in an empty directory, named by their numbers, and fills them in parallel. Errors
 * as above. */
int large_files_load(const struct bulk *bulk, const struct large_content *contents, size_t count,
                     int directory, struct error *error);
