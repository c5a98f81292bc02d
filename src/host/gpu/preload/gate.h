/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gate between the program and the driver. While it is closed, no thread of the program is
 * inside the driver, and none can enter. A thread that calls the driver waits until the gate is
 * open. Calls are counted for each thread separately, so that threads that call all the time don't
 * slow each other down.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { GATE_STUBS = 2048 }; /* the same number as in enter.S */

/* The calls of one thread. It is never freed, so that the gate can read it at any time. */
struct gate_thread {
    int32_t calls;   /* calls that have begun and not ended; only the thread itself writes it */
    uint32_t used;   /* 0: the thread has ended */
    uintptr_t frame; /* stack frame of the outermost call */
    struct gate_thread *next;
} __attribute__((aligned(64)));

/* Used by enter.S. */
extern __thread struct gate_thread *gate_thread __attribute__((tls_model("initial-exec")));
extern uint32_t gate_closed;
extern void *gate_functions[GATE_STUBS];
extern const char gate_stubs[GATE_STUBS][16];
extern const char gate_return[];
struct gate_thread *gate_enter_slowly(uintptr_t frame);

/* Returns an address that calls `function` through the gate, always the same for a function.
 * Returns the function itself when there are too many. */
void *gate_wrap(void *function);

/* Closes the gate and waits until no call is inside the driver. If that takes too long, it opens
 * the gate again and returns -ETIMEDOUT. */
int gate_close(unsigned timeout_msec);
void gate_open(void);

/* Closes the gate for all but the next `calls` calls, and waits a moment until no call is inside.
 * Returns 0, or -ETIMEDOUT if one still is. The gate stays closed in any case. */
int gate_admit(unsigned calls, unsigned timeout_msec);

/* Whether no call of the program is inside the driver, and none can enter. */
bool gate_is_quiet(void);

/* Call it in a forked child, which has no other threads. */
void gate_forget_threads(void);
