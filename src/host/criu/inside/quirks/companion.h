/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A companion is a short-lived thread that CRIU's process adds to a stopped one. It inherits what
 * threads inherit: credentials, Landlock domains, flags of prctl(2). It makes some system calls and
 * ends, and with it everything that the calls have changed about the thread. So it can try what the
 * stopped thread itself must not do. It also ends by itself when CRIU is killed meanwhile.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "host/criu/inside/core/tracee.h"

/* One system call. All addresses are in the memory of the process. */
struct companion_call {
    uint64_t number; /* the number of the system call; not 0, which ends the list */
    uint64_t arguments[3];
    uint64_t first;  /* where the first argument is read from instead; 0: `arguments` has it  */
    uint64_t times;  /* how often the call is made at most; it is repeated until it fails */
    uint64_t result; /* address of 8 bytes for the result of the last call */
};

enum { COMPANION_CALLS_MAXIMUM = 32 };

enum { COMPANION_ROOM = 4096 /* offset and size of the page for results */ };

/* Maps two pages in the process: one for the companion's code, one for its results. The second page
 * can be written with tracee_write() before the companion runs, and read afterwards. Returns the
 * address, or 0 on failure. */
unsigned long companion_map(struct tracee *tracee);
void companion_unmap(struct tracee *tracee, unsigned long code);

/* Runs the calls in a companion and waits for its end. `code`: from companion_map(). `proc`: as for
 * tracee_borrow(). Returns 0, or a negative errno when the companion could not be started or ended
 * with an error. */
int companion_run(struct tracee *tracee, int proc, unsigned long code,
                  const struct companion_call *calls, size_t count);
