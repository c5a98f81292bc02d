/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/watch.h"

#include <signal.h>
#include <time.h>

#include "base/basic/cleanup.h"
#include "host/records/workloads.h"
#include "programs/snapshotctl/signals.h"

struct history_run watch_begin(const char *state, const char *name, uint64_t version)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    struct history_run run = {.version = version, .begun = time(NULL)};

    if (workload_load(state, name, &workload, NULL) == 0) {
        auto_copy_text(run.name, sizeof run.name, name);
        run.supervisor_start = workload.supervisor_start;
    }
    return run;
}

/* Somebody may have sent it to the program itself. SIGKILL also comes for lack of memory. */
static bool is_status_of_stop(int status)
{
    const int number = status - STATUS_OF_SIGNALS;

    return number == SIGTERM || number == SIGINT || number == SIGHUP || number == SIGQUIT;
}

void watch_note_end(const char *state, const struct history_run *run, bool stopped,
                    struct history *history)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    struct history_end end = {0};

    if (!*run->name || workload_load(state, run->name, &workload, NULL) < 0 ||
        workload.supervisor_start != run->supervisor_start ||
        workload_exit_status(state, run->name, &end.status, NULL) < 0)
        return;
    end.date = workload_end_date(state, run->name);
    end.stopped = stopped || workload.saved || workload_was_stopped(state, run->name) ||
                  is_status_of_stop(end.status);
    history_note_end(history, run, &end);
}
