/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The recorder is a process beside a workload that keeps the record of the files that it reads
 * (record.h), or of all that its start depends on (start-record.h). The workload never waits for
 * it, and loses nothing but that record if it dies. It is outside the workload's namespaces, and
 * ends with the workload.
 */
#pragma once

#include <jansson.h>

#include "base/basic/leaf.h"
#include "host/reads/marks.h"

/* In the directory of a workload of this machine (host/records/workloads.h). */
#define RECORDER_SOCKET "reads"
#define RECORDER_START_SOCKET "start"

/* All members are borrowed, and those after `life` are optional. */
struct recorder_plan {
    const char *directory; /* absolute; it listens on the socket `name` there */
    const char *name;
    enum leaf_life life;
    bool shm; /* it also records the files in /dev/shm */
    bool traces_start;
    const char *entered; /* as for start_record_new() */
    mount_filter *watches;
    const void *context;
};

/* Starts a recorder, which ends when the other end of its socket is closed. Without one, the leaf
 * stays LEAF_INIT, and the checkpoint reports that it has no record. */
struct leaf recorder_start(const struct recorder_plan *plan);

/* The same for a workload of this machine. That recorder outlives the caller. */
struct leaf recorder_start_for_workload(const char *state, const char *name, bool shm,
                                        bool traces_start);

/* Returns a socket, or a negative errno. When that is shut down or closed, the recorder of such a
 * workload ends its trace, and keeps only the record of the files that are read. */
int recorder_keep_tracing(const char *state, const char *name);

/* Lets it watch a process and its mount namespace, and waits until it does. If that takes
 * seconds, the recorder gives its record up. It may be called from another pid namespace, with a
 * pid of that. `earlier`: for a restored workload, the open READ_FILES_NAME of its snapshot; else
 * -1. */
void recorder_attach(int socket, pid_t pid, int earlier);

/* Ends it, and waits a moment for that, so that it keeps no file system busy. Accepts -1. */
void recorder_stop(int socket);

/* Sets what start_record_describe() returns, or an object whose "files" are from
 * read_record_describe(). It has all that has happened before the call.
 * `socket_file` is the recorder's socket, opened with O_PATH. As long as `*ret_session` is open,
 * the caller may open files of the workload without making them a part of the record. Returns 0 or
 * a negative errno. -EOVERFLOW: the workload has read too many files, or too fast. -EFBIG: their
 * paths are too long. */
int recorder_ask(int socket_file, json_t **ret_record, int *ret_session);
