/* SPDX-License-Identifier: Apache-2.0 */
/* What the runner of a command (runner.c) and the process that starts it (command.c) share. */
#pragma once

enum {
    RUNNER_REPORT_FD = 3, /* SOCK_SEQPACKET for a struct runner_report */
    RUNNER_PROC_FD = 4,   /* /proc; only open if the command gets a security label */
};

/* Precedes each variable, so that the C library of the runner acts on none of them. */
#define RUNNER_VARIABLE_PREFIX "="

enum runner_event {
    RUNNER_ENDED,         /* `value` is the status of waitpid(2); otherwise it is an errno */
    RUNNER_LABEL_REFUSED, /* the security label can't be set */
    RUNNER_NOT_STARTED,   /* the command can't be executed */
};

struct runner_report {
    enum runner_event event;
    int value;
};
