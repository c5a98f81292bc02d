/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What this machine has learned about the snapshots of one id, in <state>/.auto/ID.json. It is what
 * an AutoSnapshot is for the label, and follows the same rules (kube/auto/rules.h). It only decides
 * whether an attempt is worth its time, so a file that is missing, damaged or can't be written does
 * no harm.
 */
#pragma once

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "kube/auto/messages.h"
#include "programs/snapshotctl/auto/identity.h"

/* The workload of a start. Dates are in seconds since 1970. */
struct history_run {
    char name[NAME_MAX + 1];   /* "": none */
    uint64_t supervisor_start; /* tells it from a later one with this name */
    uint64_t version;          /* that was restored; 0: it has started cold */
    int64_t begun;
};

struct history_end {
    int64_t date;
    int status;
    bool stopped; /* it has not ended by itself */
};

/* May be zeroed. */
struct history {
    bool known;       /* the id was started before */
    uint64_t version; /* that was last saved or tried; 0: none */
    int64_t saved;    /* when this machine saved that version; 0: not known, or it was restored */
    bool restored, outdated;
    unsigned faults;       /* failed restores of that version in a row */
    unsigned failures;     /* saves in a row that have failed or were of no use */
    unsigned unused;       /* own versions in a row that were edited before any restore */
    int64_t files;         /* that the last outdated start has found (changed-files.h) */
    int64_t tried_files;   /* the same, of the last start for which they have allowed a save */
    int64_t retry;         /* no save before this date */
    unsigned ends;         /* early ones of copies, of any version (auto_count_early_end()) */
    bool finishes;         /* the last cold start has ended by itself, with the status 0 */
    unsigned work_seconds; /* how long it had been ready then; 0: not known */
    bool copy_finished;    /* the copy that has retired the version had the status 0 */
    unsigned copy_seconds; /* how long that one has run */
    struct history_run detached; /* whose end the next start looks for */
    unsigned cold_seconds;
    unsigned processors;          /* of the identity that has written it; 0: not known */
    struct auto_problem reason;   /* of the last fault or failure */
    struct auto_problem why_cold; /* of the last cold start; only for `doctor --report` */
};

/* Reads the history of an id. */
struct history history_read(const char *state, const char *id);
void history_write(const char *state, const struct auto_identity *identity,
                   const struct history *history);

/* What the histories of other ids with the same program show. */
struct history_siblings {
    char *differences; /* to the most similar one with a snapshot: "A and B"; or NULL */
    unsigned lone;     /* those with the same arguments that were saved, but never restored */
};

/* Also removes old histories. The caller frees `differences`. */
struct history_siblings history_read_siblings(const char *state,
                                              const struct auto_identity *identity);

/* Opens a file that is locked (flock(2)) while the id is saved. Returns it, or a negative errno. */
int history_open_lock(const char *state, const char *id);

/* The remaining functions are pure. */
void history_note_restore(struct history *history, uint64_t version);
void history_note_save(struct history *history, uint64_t version, unsigned cold_seconds,
                       int64_t now);
void history_note_failed_save(struct history *history, const struct error *failure, int64_t now);
void history_note_end(struct history *history, const struct history_run *run,
                      const struct history_end *end);

/* Whether the version is no longer used because of early ends. `reason` describes them then. */
bool history_has_retired(const struct history *history, uint64_t version);

/* `version`: 0 if none was found. Returns whether a new version would help. */
bool history_note_failed_restore(struct history *history, uint64_t version,
                                 const struct error *failure, int64_t now);

/* After history_note_failed_restore(). Ends the pause after unused versions if the start
 * before has found the same `files` (changed-files.h; 0: not known). */
void history_note_files(struct history *history, int64_t files);

/* Checks that a save is worth a try. "auto-backoff", whose cause is `reason`;
 * "auto-templates-differ" */
int history_check_save(const struct history *history, const struct history_siblings *siblings,
                       int64_t now, struct error *error);
