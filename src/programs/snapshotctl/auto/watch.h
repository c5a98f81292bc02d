/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out how the program of a start has ended, for its history. */
#pragma once

#include "programs/snapshotctl/auto/history.h"

/* Describes a workload that has just started. `version`: that was restored; 0: a cold start. */
struct history_run watch_begin(const char *state, const char *name, uint64_t version);

/* Notes the end of the run in `history`, unless it goes on or its end is not known. `stopped`: the
 * caller has asked for that end. */
void watch_note_end(const char *state, const struct history_run *run, bool stopped,
                    struct history *history);
