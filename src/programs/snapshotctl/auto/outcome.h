/* SPDX-License-Identifier: Apache-2.0 */
/* The one line that says which way `snapshotctl run --auto` has taken, and why not the other. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "kube/auto/messages.h"

/* May be zeroed. */
struct auto_outcome {
    const char *id;
    uint64_t version;                   /* that was restored or saved; 0: neither */
    struct error not_restored;          /* empty: it was restored */
    struct error not_saved;             /* empty also if `not_restored` is the reason */
    double seconds;                     /* until the program was left to its clients */
    bool includes_load;                 /* otherwise they have passed before its start */
    unsigned cold_seconds;              /* for a restore; 0: not known */
    char *age, *services;               /* for a restore, from kube/auto/origin.h; or NULL */
    uint64_t bytes;                     /* of a save */
    unsigned displaced;                 /* ids that the quota has cost */
    bool was_restarted;                 /* because its save has hurt it */
    bool blames_unit;                   /* the reason names options of a systemd unit */
    const struct auto_problem *earlier; /* the cause, if `not_saved` is "auto-backoff" */
    json_t *notes;
};

/* The line has the beginning of one reason, what to do about it, and the codes of the notes. With
 * `verbose`, it has all reasons in full, and each note has a further line. There is no line break
 * at the end. The caller frees the text. */
char *auto_outcome_format(const struct auto_outcome *outcome, const char *state, bool verbose);

/* The line about a start that does not get ready. `action` may be "", and `port` 0. */
char *auto_outcome_format_wait(const char *action, uint16_t port, const struct error *reason);

void auto_outcome_done(struct auto_outcome *outcome);
