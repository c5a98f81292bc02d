/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Processes whose GPUs wait for each other, such as the ranks of a collective operation, can't be
 * stopped one by one. A kernel of the first may wait for one that the second has not submitted yet,
 * and can't submit any more. So those that others may be waiting for make a few more calls, until
 * everything that was submitted on any GPU is done.
 *
 * This is the decision alone; the broker asks the processes and lets them make their calls. It
 * needs no knowledge of what a call does.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct rendezvous;

struct rendezvous *rendezvous_new(size_t count);
void rendezvous_free(struct rendezvous *rendezvous);

/* Takes the state of each process, and sets how many calls each may make next. `idle`: no thread is
 * inside the driver, and the GPU has nothing left to do. Returns true when all are idle and no
 * process may make calls: they have met. */
bool rendezvous_continue(struct rendezvous *rendezvous, const bool *idle, unsigned *ret_calls);
