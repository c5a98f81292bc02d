/* SPDX-License-Identifier: Apache-2.0 */
/* Distinguishes an engine that has crashed from one that only fails a request. Its server may
 * outlive the workers for a while, and a shell may outlive both. Private to src/operations/hooks.
 */
#pragma once

#include "base/basic/error.h"
#include "base/proc/tree.h"

/* `before`: the processes of a source when it was well. `failure` is that of a hook. It becomes
 * "engine-crashed" if one of them has ended, for which this waits a few seconds. Returns `result`.
 */
int crash_explain(const struct process_tree *before, int result, struct error *failure);
