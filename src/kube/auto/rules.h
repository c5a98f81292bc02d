/* SPDX-License-Identifier: Apache-2.0 */
/* When a snapshot is replaced, and how long a start waits for one. The label and `snapshotctl run
 * --auto` follow the same rules. Pure functions. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    /* After so many failed restores or early ends in a row, a version is no longer used. */
    AUTO_FAULTS = 3,
    /* A copy that ends by itself within this time has ended early. */
    AUTO_EARLY_SECONDS = 30 * 60,
    /* The number of templates of one workload that are saved although none is ever restored. */
    AUTO_LONE_TEMPLATES = 3,
    /* After so many versions in a row that were edited before any restore, saves pause. */
    AUTO_UNUSED_VERSIONS = 3,
    /* How long a start waits for a save that has begun. */
    AUTO_WAIT_SECONDS = 120,
    /* How long a snapshot stays unused, if its workload may come back. */
    AUTO_KEEP_IDLE_SECONDS = 720 * 3600,
    /* How long a start waits for a store if the time of a cold start is not known. */
    AUTO_STORE_SECONDS = 20,
};

/* Whether a restore with this code (may be NULL) has failed because of the version, so that a new
 * one helps: it is missing, damaged, refused by the keys, or not valid for the workload. */
bool is_outdated_snapshot(const char *code);

/* Whether a version is outdated with this code because the user has changed a file, the model or
 * the container. That is no failure, but see auto_unused_seconds(). */
bool is_edited_workload(const char *code);

/* Whether the version that replaces one with this code must share no data with it. */
bool is_tainted_snapshot(const char *code);

/* Whether a new version could cure this failure of a restore. It can't if the cause is the store,
 * the agent and its keys, the node, or the end of the pod. */
bool is_fault_of_snapshot(const char *code);

/* Whether a save with this code (may be NULL) has left its source unfit to serve. */
bool is_lost_source(const char *code);

/* Returns the number of failures in a row after another one with this code (may be NULL). */
unsigned auto_count_failure(unsigned failures, const char *code);

/* Returns the number of early ends in a row after a copy has run for `seconds`, and has `failed` or
 * was stopped. From AUTO_FAULTS on, each early end retires its version, and only a copy that lasts
 * resets the number. So a loop of crashes does not begin anew with the next version. */
unsigned auto_count_early_end(unsigned ends, bool failed, int64_t seconds);

/* Whether a copy that has ended with the status 0 after `seconds` has skipped its work, as does a
 * server whose limit for idle time has passed since the save. `cold_seconds`: how long a cold start
 * has run from being ready to such an end; 0: not known. */
bool auto_has_ended_at_once(int64_t seconds, int64_t cold_seconds);

/* Returns the number of failures for which a version stands that early ends have retired. */
unsigned auto_failures_of_ends(unsigned ends);

/* Returns the pause before the next save. The first failure is repeated at once. Then the pause is
 * 1, 4, 16 minutes and so on. */
unsigned auto_backoff_seconds(unsigned failures);

/* Returns the pause before the next save after so many versions in a row that an edit has outdated
 * before their first restore: none, then 1, 4 and at most 16 minutes. */
unsigned auto_unused_seconds(unsigned versions);

/* Returns how long a start waits for a store that is away. `cold_seconds`: 0 if unknown. */
unsigned auto_store_seconds(unsigned cold_seconds);
