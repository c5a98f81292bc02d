/* SPDX-License-Identifier: Apache-2.0 */
/* Connects this terminal to a workload, as if the user had started it directly. */
#pragma once

#include "base/basic/error.h"
#include "host/records/workloads.h"
#include "host/workload/supervisor.h"

/*
 * Prints the output of the workload, which its supervisor writes to `log`, until the workload ends.
 * Begins at offset `from`. Passes signals to the workload, and also input if it has a terminal.
 * Returns the exit status of the workload. Returns 0, with a note on standard error, if it ended
 * because of a checkpoint. "workload-unknown-end": the exit status was not recorded.
 */
int attach(const char *state, const struct workload *workload, struct supervisor *supervisor,
           const char *log, long from, struct error *error);

/* Prints the log of the workload `name`. With `follow`, continues until the workload ends. */
int follow_log(const char *state, const char *name, const char *log, bool follow,
               struct error *error);
