/* SPDX-License-Identifier: Apache-2.0 */
/* Threads that work through a queue of jobs. For leaf processes (base/basic/leaf.h). If the system
 * allows fewer threads than are wanted, these do all the work. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

#include "base/basic/error.h"

/* `index` is the number of the call, and 0 in the calling thread. `stop` becomes true when another
 * call has failed. */
typedef int (*parallel_body)(void *context, unsigned index, const atomic_bool *stop,
                             struct error *error);

/* Runs `body` in up to `threads` threads, including the calling one, and waits for them. Returns 0
 * or the first error. */
int parallel_run(unsigned threads, parallel_body body, void *context, struct error *error);

/* --- a pool that stays; only one thread may call these functions --- */

struct thread_pool;

/* The first member of a job's struct. A job is in one pool at a time. */
struct pool_job {
    struct pool_job *next;
};

typedef void pool_work(void *context, struct pool_job *job);

/* With `idle`, the threads run only on processors that nothing else wants, until
 * thread_pool_raise_priority(). `event` is an eventfd(2) of the caller, which is signalled after
 * each job. "system". */
int thread_pool_start(unsigned threads, bool idle, int event, pool_work *work, void *context,
                      struct thread_pool **ret_pool, struct error *error);
void thread_pool_raise_priority(struct thread_pool *pool);

void thread_pool_add(struct thread_pool *pool, struct pool_job *job);

/* Returns a job that is done, or NULL. Does not wait. */
struct pool_job *thread_pool_take(struct thread_pool *pool);

/* Returns the number of jobs that were added and not taken back. */
unsigned thread_pool_load(const struct thread_pool *pool);

/* Waits for the jobs that have begun, and drops the others. `pool` may be NULL. */
void thread_pool_free(struct thread_pool *pool);
