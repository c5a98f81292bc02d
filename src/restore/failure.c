/* SPDX-License-Identifier: Apache-2.0 */
/* Names the cause of a restore that failed because memory ran out. The step that notices it first
 * only sees that some process is gone. */
#include "proc/ending.h"
#include "restore/steps.h"

void restore_explain_failure(const struct restore *restore, struct error *error)
{
    static const char *const symptoms[] = {"criu-died",      "criu-failed",  "helper-died",
                                           "memory-refused", "process-gone", "restored-killed"};

    for (size_t i = 0; i < sizeof symptoms / sizeof symptoms[0]; i++) {
        if (restore->snapshot && error_is(error, symptoms[i]) &&
            oom_kill_count() > restore->oom_kills) {
            error->code = "restored-killed";
            (void)error_wrap(error, 0, "The kernel killed a process for lack of memory");
            return;
        }
    }
}
