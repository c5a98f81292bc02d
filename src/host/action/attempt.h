/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One attempt at an action. Each step that touches the workload runs in a child process: it takes
 * on the workload's namespaces and rights, and it can be killed when a server or a disk hangs.
 */
#pragma once

#include <stdint.h>

#include "host/action/action.h"

enum { HOOK_ANSWER_MAXIMUM = 1 << 20 };

struct hook_attempt {
    const struct hook_target *target;
    const json_t *action;
    int process;       /* descriptor of the target's /proc/PID */
    uint64_t deadline; /* clock_now_usec() */
    const char *key;   /* for the API, or NULL */
    bool final;        /* set by an attempt whose failure would only happen again */
};

/* What a step returns to its parent. */
struct step_output {
    int status;
    size_t length;
    char data[HOOK_ANSWER_MAXIMUM];
};

struct hook_step {
    /* Runs in the child, which has only the descriptors in `attempt` and in this structure. */
    int (*work)(struct hook_step *step, struct step_output *output, struct error *error);
    const struct hook_attempt *attempt;
    const void *context;
    int fd;         /* passed to the child, and the one that it leaves here is passed back; or -1 */
    bool cleans_up; /* the child is not killed: it ends its work when `parent` becomes readable */
    int parent;     /* set in the child */
};

/* Runs a step until the deadline of its attempt. `ret_answer` and `ret_fd` may be NULL. Errors:
 * those of the step and of interrupt_check(), "hook-timeout", "hook-failed". */
int hook_step_run(struct hook_step step, struct hook_answer *ret_answer, int *ret_fd,
                  struct error *error);

/* Adds to the output. -EFBIG: only a part has fitted. */
int step_output_append(struct step_output *output, const void *data, size_t length);

/* Waits until `fd` (-1: none) is readable. -ETIMEDOUT, without an error: the time `until` has come
 * first. Errors: those of interrupt_check(). */
int hook_wait(int fd, uint64_t until, struct error *error);
