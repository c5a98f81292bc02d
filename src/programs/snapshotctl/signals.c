/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/signals.h"

#include <unistd.h>

#include "base/basic/cleanup.h"
#include "host/records/workloads.h"
#include "host/workload/stop.h"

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

void signal_pass(const char *state, const char *name, int number, bool to_group)
{
    CLEANUP(workload_done) struct workload current = WORKLOAD_INIT;

    /* The command may have ended long ago. Its pid may belong to another process by now, and is
     * not in the current record then. */
    if (workload_load_living(state, name, &current, NULL) < 0)
        return;
    if (current.main > 0 &&
        ((to_group && kill(-current.main, number) == 0) || kill(current.main, number) == 0))
        return;
    /* The root process forwards a request to end to the remaining processes. */
    if (current.root > 0 && (number == SIGTERM || number == SIGINT))
        (void)kill(current.root, number);
}

bool signal_is_hangup_of_leader(const struct signalfd_siginfo *information)
{
    return information->ssi_signo == SIGHUP && information->ssi_code == SI_KERNEL &&
           getsid(0) == getpid();
}

void signal_hang_up_group(const char *state, const char *name, pid_t command)
{
    CLEANUP(workload_done) struct workload current = WORKLOAD_INIT;

    if (workload_load_living(state, name, &current, NULL) < 0)
        return;
    workload_signal_group(&current, SIGHUP, command);
    workload_signal_group(&current, SIGCONT, command);
}
