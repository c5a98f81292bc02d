/* SPDX-License-Identifier: Apache-2.0 */
/* Names the cause of a restore that failed because memory ran out. The step that notices it first
 * only sees that some process is gone. Also records damage in the store. */
#include "base/proc/ending.h"
#include "data/store/damage.h"
#include "operations/restore/steps.h"

void restore_explain_failure(const struct restore *restore, struct error *error)
{
    static const char *const symptoms[] = {
        "criu-died",    "criu-failed",     "helper-died", "memory-refused",
        "process-gone", "restored-killed", NULL};

    /* A restore that succeeds has checked every file, and has no message. */
    if (restore->snapshot && (!error->code || error_is(error, "snapshot-damaged")))
        store_record_damage(restore->options->store, snapshot_id(restore->snapshot),
                            snapshot_version(restore->snapshot), error->message);
    /* Without a snapshot, the restore may have failed before it read the count. */
    if (!restore->snapshot || !error_is_one_of(error, symptoms) ||
        oom_kill_count() <= restore->oom_kills)
        return;
    error->code = "restored-killed";
    (void)error_wrap(error, 0, "The kernel killed a process for lack of memory");
}
