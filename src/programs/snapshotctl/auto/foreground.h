/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes this process stand in for a workload: it shares its output with it, passes its signals on,
 * and ends like it. What its command leaves behind is ended. The workload is killed if this process
 * is. Orphans of its descendants become its children, so it also works as the first process of a
 * container.
 */
#pragma once

#include <poll.h>
#include <signal.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "base/basic/text.h"
#include "host/workload/supervisor.h"
#include "programs/snapshotctl/auto/group-probe.h"

struct foreground {
    const char *state;
    bool attached; /* false: the workload has its log, gets no signals, and outlives this process */
    struct supervisor_owner owner;
    struct buffer lines; /* of our own, which standard error has not taken yet */
    int signals;
    struct group_probe probe;
    sigset_t former_mask, received;
    bool defers; /* signals that don't ask for the end */
    sigset_t deferred, deferred_for_group;
    int ending;        /* the first signal that has asked for the end, or 0 */
    bool stopped;      /* one has come before the command began to end */
    bool caller_waits; /* it has sent SIGTERM or SIGINT, and decides how long the end may take */
    bool group_is_terminated; /* the process group of the command has got SIGTERM */
    bool hung_up;             /* signal_is_hangup_of_leader() */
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

/* Adds a line to standard error, without waiting for a reader that is slow. */
void foreground_print(struct foreground *foreground, const char *line);

/* A signal that reaches a frozen program would be saved, and each copy would get it. So meanwhile,
 * only those are passed that ask for the end. The others follow when this is turned off. */
void foreground_defer_signals(struct foreground *foreground, bool defers);

/* Sends SIGTERM to `interrupted`, once. */
void foreground_interrupt_child(struct foreground *foreground);

/* Before there is a workload: waits for what a killed child has left, which ends by itself. */
void foreground_await_orphans(struct foreground *foreground);

/* Waits for the end of the workload. */
void foreground_await_end(struct foreground *foreground);

/* Writes the remaining lines, unless their reader takes nothing for some seconds. */
void foreground_flush(struct foreground *foreground);

/* Ends this process by the signal that has ended the workload or prevented its start, if it came
 * through here. Otherwise returns the exit status. */
int foreground_exit_status(struct foreground *foreground);

/* For a child: closes the descriptors that only this process may have. */
void foreground_close_in_child(const struct foreground *foreground);

/* Also undoes its changes to this process. */
void foreground_done(struct foreground *foreground);
