/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The complete record of what a start depends on, for the flag and the label. It turns the events
 * of a trace (trace.h) into lookups (lookups.h). Only the recorder (recorder.h) has one.
 */
#pragma once

#include "host/reads/lookups.h"
#include "host/reads/names.h"
#include "host/reads/trace.h"

struct start_record {
    struct trace *trace; /* NULL after a problem */
    struct lookups lookups;
    char *directory;   /* the working directory at the start, without links */
    json_t *tasks;     /* the working directory and the open files of each */
    json_t *first;     /* the same for the first process */
    json_t *services;  /* the keys are the addresses to which the start has connected */
    json_t *ports;     /* the keys are those of the start's own servers */
    bool has_executed; /* the trace has seen a program begin */
};

/* Starts to trace. `process` is the open /proc/PID of the first process, and `root` its "/", which
 * is borrowed. `entered` is the path by which it has got its working directory, or NULL. A failure
 * becomes the problem of the lookups. */
struct start_record *start_record_new(int process, int root, const struct mount_choice *choice,
                                      const char *entered);
void start_record_free(struct start_record *record);

/* Handles the events that have occurred until now. */
void start_record_update(struct start_record *record);

/* Returns a new object like READ_FILES_NAME (docs/internals/snapshot-format.md), or one with only
 * the text "problem". It has "directory", "services", "caches" in place of "exempt", and
 * "memory_limit", which is true if the start has read that. Its list
 * "folders" has the temporary folders that the start would have created if they had been missing.
 * It also has the entries that don't count. Each has "facts" (rules.h) in place of the members that
 * follow from those. */
json_t *start_record_describe(struct start_record *record, struct read_names *names);
