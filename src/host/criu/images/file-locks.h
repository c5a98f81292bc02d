/* SPDX-License-Identifier: Apache-2.0 */
/* The file locks of the saved processes. CRIU takes each of them again at a restore. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

enum criu_lock_kind {
    CRIU_LOCK_WHOLE,  /* of a whole file, by flock(2) */
    CRIU_LOCK_RECORD, /* of a range of bytes, by fcntl(2): a POSIX or an OFD lock */
};

struct criu_file_lock {
    uint32_t file; /* its id in files.img */
    char *name;    /* of the file, as the processes see it */
    enum criu_lock_kind kind;
    bool shared;
    int64_t start, length; /* range of a record lock. `length` 0: up to the end of the file */
};

/* Lists the locks on files that still had their names at the checkpoint. `directory`: the directory
 * of the images. The caller frees the list with criu_file_locks_free(). "criu-images",
 * "out-of-memory". */
int criu_images_file_locks(int directory, struct criu_file_lock **ret_locks, size_t *ret_count,
                           struct error *error);
void criu_file_locks_free(struct criu_file_lock *locks, size_t count);
