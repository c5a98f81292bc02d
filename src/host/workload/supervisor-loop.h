/* SPDX-License-Identifier: Apache-2.0 */
/* The main loop of a supervisor: waits for processes, relays output and records the end of the
 * workload. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "host/workload/own-files-watch.h"
#include "host/workload/supervisor-message.h"

struct supervisor_loop {
    int socket;        /* to the process that started us; -1 once that is gone */
    int directory;     /* open directory with the state of the workload */
    int lock;          /* open lock file, which holds the lock */
    int master;        /* terminal, or -1; never blocks */
    int pipe;          /* reading end, or -1 */
    int log;           /* receives the output of both */
    pid_t root;        /* -1 until known */
    pid_t helper;      /* see struct supervisor_begun; 0: none */
    int helper_socket; /* the same; -1: none */
    bool root_ended;
    int root_status; /* status of waitpid(2) */
    bool released;
    bool host_mode;
    struct own_files_watch files;
    int claims;                /* on these files (path-claims.h), or negative */
    int recorder;              /* its socket, or -1 */
    int owner;                 /* pidfd of a process with which the workload ends, or -1 */
    struct private_view *view; /* if they are private (private-view.h), or NULL */
    /* Bytes for the terminal that it could not take yet. No further message is received then. */
    char input[SUPERVISOR_INPUT_MAXIMUM];
    size_t input_at, input_length;
};

/* Runs the loop until the workload has ended, then exits. */
_Noreturn void supervisor_run(struct supervisor_loop *loop);

/* Kills every process of the workload, then exits. */
_Noreturn void supervisor_end_all(struct supervisor_loop *loop);
