/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/crash.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "base/proc/ending.h"

enum { ENDING_SECONDS = 3, STEP_MSEC = 50 };

/* Processes with one thread come and go, such as the `sleep` of a script. They count only if the
 * engine no longer listens. */
static bool may_be_engine(const struct process *process, const struct error *failure)
{
    return process->threads > 1 || error_is(failure, "hook-address");
}

static const struct process *await_ended_process(const struct process_tree *before,
                                                 const struct error *failure)
{
    const uint64_t begun = clock_now_usec();

    for (bool waits = true; waits; clock_sleep_msec(STEP_MSEC)) {
        waits = false;
        for (size_t i = 0; i < before->count; i++) {
            const struct process *process = &before->processes[i];
            const bool counts = may_be_engine(process, failure);

            if ((counts || i == 0) && process->state != 'Z' && !process_runs(process))
                return process;
            waits |= counts && clock_seconds_since(begun) < ENDING_SECONDS;
        }
    }
    return NULL;
}

int crash_explain(const struct process_tree *before, int result, struct error *failure)
{
    static const char *const symptoms[] = {"hook-failed", "hook-address", "hook-timeout",
                                           "canary-failed", NULL};
    const struct process *ended = result < 0 && error_is_one_of(failure, symptoms)
                                      ? await_ended_process(before, failure)
                                      : NULL;
    CLEANUP(free_ptr) char *name = NULL, *cause = NULL;

    if (!ended)
        return result;
    name = printable_copy(ended->comm, strlen(ended->comm), sizeof ended->comm);
    cause = text_copy(failure->message);
    (void)error_set(failure, "engine-crashed", 0,
                    "The engine has crashed: its process %d (%s) has ended. %s", (int)ended->pid,
                    name, cause);
    return result;
}
