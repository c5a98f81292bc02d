/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/signals.h"

#include "base/basic/cleanup.h"
#include "host/records/workloads.h"

sigset_t signals_passed(void)
{
    static const int numbers[] = {SIGINT,  SIGTERM, SIGHUP,  SIGQUIT,
                                  SIGUSR1, SIGUSR2, SIGCONT, SIGWINCH};
    sigset_t set;

    (void)sigemptyset(&set);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++)
        (void)sigaddset(&set, numbers[i]);
    return set;
}

/* The kernel sends the signal of a key such as Ctrl-C to all processes of the foreground job. The
 * workload has a process group of its own, so its group gets such a signal here. A signal from
 * kill(2) is meant for one process only. If the command has ended, the root process forwards a
 * request to end to the remaining processes. */
static void pass_signal(const struct workload *workload, const struct signalfd_siginfo *information)
{
    int number = (int)information->ssi_signo;
    bool from_key = information->ssi_code == SI_KERNEL;

    if (workload->main > 0 &&
        ((from_key && kill(-workload->main, number) == 0) || kill(workload->main, number) == 0))
        return;
    if (workload->root > 0 && (number == SIGTERM || number == SIGINT))
        (void)kill(workload->root, number);
}

void signal_pass(const char *state, const char *name, const struct signalfd_siginfo *information)
{
    CLEANUP(workload_done) struct workload current = WORKLOAD_INIT;

    /* The command may have ended long ago. Its pid may belong to another process by now, and is
     * not in the current record then. */
    if (workload_load_living(state, name, &current, NULL) == 0)
        pass_signal(&current, information);
}
