/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes this process stand in for a workload: it passes on its output and the signals for it, and
 * ends like it. What its command leaves behind is ended. The workload is killed if this process is.
 * Orphans of its descendants become its children, so it also works as the first process of a
 * container.
 */
#pragma once

#include <signal.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "host/workload/supervisor.h"
#include "programs/snapshotctl/auto/relay.h"

struct foreground {
    const char *state;
    bool attached; /* false: the workload has its log, gets no signals, and outlives this process */
    struct supervisor_owner owner;
    struct relay output, errors;
    int signals;
    sigset_t former_mask, received;
    int ending;      /* the first signal that has asked for the end, or 0 */
    bool stopped;    /* one that means nothing else has come before the command began to end */
    int interrupted; /* pidfd of a child that gets SIGTERM before the workload gets such a signal */
    char *name;      /* of the workload; NULL until one has started */
    pid_t supervisor;
    pid_t main;      /* of the command; 0: not known */
    int command;     /* pidfd, while it runs */
    int timer;       /* after its end, for the processes that remain */
    bool terminated; /* these have got SIGTERM */
    bool ended;
    int status; /* of the workload that has ended */
};

/* Call foreground_done() also after a failure. "system" */
int foreground_begin(struct foreground *foreground, const char *state, bool attached,
                     struct error *error);

/* For a workload that is started or restored: NULL unless `attached`. */
const struct supervisor_owner *foreground_owner(const struct foreground *foreground);

/* Stands in for this workload from now on. Its supervisor is our child, or will be. */
void foreground_follow(struct foreground *foreground, const char *name, pid_t supervisor);

enum { FOREGROUND_OTHERS_MAXIMUM = 3 };

/* Waits once, as poll(2) does, for its own descriptors and for those of `others`, and does its own
 * work. */
void foreground_wait(struct foreground *foreground, struct pollfd *others, size_t count,
                     int timeout_msec);

/* Sends SIGTERM to `interrupted`, once. */
void foreground_interrupt_child(struct foreground *foreground);

/* Before there is a workload: waits for what a killed child has left, which ends by itself. */
void foreground_await_orphans(struct foreground *foreground);

/* Waits for the end of the workload. */
void foreground_await_end(struct foreground *foreground);

/* Passes on the remaining output, unless a further signal asks for the end. */
void foreground_flush(struct foreground *foreground);

/* Ends this process by the signal that has ended the workload or prevented its start, if it came
 * through here. Otherwise returns the exit status. */
int foreground_exit_status(const struct foreground *foreground);

/* For a child: closes the descriptors that only this process may have. */
void foreground_close_in_child(const struct foreground *foreground);

/* Also undoes its changes to this process. */
void foreground_done(struct foreground *foreground);
