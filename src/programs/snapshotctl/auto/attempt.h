/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An attempt restores or saves a workload in a child. So whatever happens there, a crash included,
 * the parent can still start the program, and is unchanged for that. The parent keeps the gate
 * (host/workload/port-gate.h), and learns from the child when to close and when to open it.
 */
#pragma once

#include <jansson.h>

#include "base/basic/reporter.h"
#include "host/workload/port-gate.h"
#include "programs/snapshotctl/auto/foreground.h"

/* How far a save has come. */
enum attempt_stage {
    ATTEMPT_BEGUN,
    ATTEMPT_WAITING, /* for the source to get ready: from here on, the attempt may delay it */
    ATTEMPT_READY,
    ATTEMPT_WARM,
    ATTEMPT_PREPARED, /* the source may be unfit to serve */
    ATTEMPT_AWAKE,    /* it serves again */
};

/* The side of the child. */
struct attempt_child {
    struct reporter reporter; /* sends notes to the parent */
    int socket;
    const void *context;
};

typedef void attempt_function(struct attempt_child *child);

void attempt_send_stage(const struct attempt_child *child, enum attempt_stage stage);

/* Sends members of the result, and drops the reference. */
void attempt_send_values(const struct attempt_child *child, json_t *values);

/* Says that the result is complete. The child may go on afterwards. `failure` may be empty. */
void attempt_send_end(const struct attempt_child *child, const struct error *failure);

/* Returns when the parent has closed the gate for the port of a recipe (profile_recipe()), if it
 * has one. "source-no-gate" */
int attempt_close_gate(const struct attempt_child *child, const json_t *recipe,
                       struct error *error);

/* The side of the parent. */
struct attempt {
    struct foreground *foreground;
    struct port_gate *gate;
    json_t *notes;       /* gets those of the child; borrowed */
    bool saves;          /* so it is interrupted if a client gets through the gate */
    int socket, process; /* negative: it is closed; it has ended */
    enum attempt_stage stage;
    uint64_t awake_usec;
    json_t *values;
    bool has_ended;       /* with a result, or without */
    struct error failure; /* "operation-lost" without a result */
};

#define ATTEMPT_INIT ((struct attempt){.socket = -1, .process = -1})

/* `attempt` has its first four members. `flags`: enum child_flag. A signal that asks for the end
 * interrupts the child, until ATTEMPT_AWAKE or its result. */
void attempt_start(struct attempt *attempt, unsigned flags, attempt_function *function,
                   const void *context);

/* Serves the gate and the foreground until `has_ended`. Opens the gate at ATTEMPT_AWAKE. */
void attempt_await_result(struct attempt *attempt);

/* The same for a limited time. Returns `has_ended`. */
bool attempt_await_result_for(struct attempt *attempt, unsigned seconds);

/* The same until the child has exited. */
void attempt_await_exit(struct attempt *attempt);

void attempt_done(struct attempt *attempt);
