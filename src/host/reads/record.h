/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files that a workload has read, each with a fingerprint (data/model/fingerprint.h) of what it
 * was then. Only the recorder (recorder.h) has such a record.
 *
 * The record is incomplete if more than 16,384 events wait for the recorder. On a file server, a
 * file that is newer than the workload is taken for one that it has written.
 */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "base/proc/mounts.h"
#include "data/model/fingerprint.h"
#include "host/reads/names.h"

/* It stays in memory as long as its workload runs. */
enum { READ_LASTING_FILES_MAXIMUM = 131072 };

struct read_record {
    struct read_names names;
    const struct mount_table *mounts; /* borrowed */
    json_t *files;                    /* entries by their real paths */
    json_t *written;                  /* inodes that the workload has written, the oldest first */
    struct fingerprint_budget budget;
    int64_t since;        /* seconds since 1970 */
    bool has_plain_paths; /* the kernel shows them without a prefix, as it does unless there is a
                             chroot(2) */
    bool has_new_modules; /* for read_record_hash_modules() */
    bool is_full;         /* so it lacks files */
};

/* `root` is the workload's "/", and is borrowed. */
struct read_record read_record_new(int root, const struct mount_table *mounts);
void read_record_done(struct read_record *record);

/* Adds a file that a process has closed. `fd` is open for reading. */
void read_record_add(struct read_record *record, int fd, pid_t pid, bool was_written);

/* Takes the fingerprints of Python modules, which are left out while the workload imports them. */
void read_record_hash_modules(struct read_record *record);

/* Adds the list of the snapshot of a restored workload, except the files that it has read again. */
void read_record_inherit(struct read_record *record, const json_t *list);

/* Returns a new list (docs/internals/snapshot-format.md). It also has the files that don't count,
 * with the member "exempt". The workload's own files, libraries and tokens have no fingerprint. */
json_t *read_record_describe(struct read_record *record);
