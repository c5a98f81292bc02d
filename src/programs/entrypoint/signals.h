/* SPDX-License-Identifier: Apache-2.0 */
/* The signals that the first process of a container forwards to the restored program. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <sys/types.h>

static inline bool signal_requests_end(int number)
{
    return number == SIGTERM || number == SIGINT || number == SIGQUIT || number == SIGHUP;
}

/* Signals that arrived before the restored program was there to receive them. */
struct early_signals {
    sigset_t all;
    int end; /* the last one that requests an end, or 0 */
};

/* `number`: a result of sigtimedwait(2); a negative one is ignored. SIGCHLD concerns only this
 * process. */
static inline void early_signals_add(struct early_signals *signals, int number)
{
    if (number <= 0 || number == SIGCHLD)
        return;
    (void)sigaddset(&signals->all, number);
    if (signal_requests_end(number))
        signals->end = number;
}

static inline void early_signals_forward(const struct early_signals *signals, pid_t pid)
{
    for (int number = 1; number <= SIGRTMAX; number++) {
        if (sigismember(&signals->all, number) == 1)
            (void)kill(pid, number);
    }
}

/* All signals except those that are caused by errors of this program or by its terminal. */
static inline void signals_to_forward(sigset_t *ret_set)
{
    static const int own[] = {SIGSEGV, SIGBUS,  SIGFPE,  SIGILL, SIGTRAP,
                              SIGSYS,  SIGABRT, SIGTTIN, SIGTTOU};

    (void)sigfillset(ret_set);
    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++)
        (void)sigdelset(ret_set, own[i]);
}
