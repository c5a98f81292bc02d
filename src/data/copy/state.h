/* SPDX-License-Identifier: Apache-2.0 */
/* State that all threads of a copy job share: the next range, progress, the first error, and
 * whether to stop. Used only by the engine. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "data/copy/engine.h"

/* An endpoint that is open for one thread. */
struct copy_channel {
    const struct copy_endpoint_ops *ops;
    void *context;
    unsigned pending;          /* number of pending requests */
    struct copy_channel *next; /* in the list of open channels */
};

struct copy_state {
    const struct copy_job *job;
    uint64_t range; /* bytes */
    size_t buffer_size;
    unsigned lanes;
    uint64_t ranges;   /* number of ranges in the job */
    uint64_t total;    /* bytes */
    uint64_t step;     /* bytes between two progress reports */
    uint64_t reported; /* bytes in the last report; used only by the calling thread */
    atomic_uint_least64_t done;
    atomic_bool stopped;
    pthread_mutex_t lock;                         /* protects the fields below */
    struct copy_range next[COPY_THREADS_MAXIMUM]; /* of each lane */
    struct copy_channel *channels;
    int result;
    struct error error;
};

/* Checks the job and initializes `state`, which has to be zeroed. -EINVAL, -EOVERFLOW. */
int copy_state_begin(struct copy_state *state, const struct copy_job *job, struct error *error);

/* Releases the state after all threads have ended, and returns the result of the job. */
int copy_state_end(struct copy_state *state, struct error *error);

/* Takes the next range for a thread. False: no range is left. */
bool copy_state_take_range(struct copy_state *state, unsigned thread, struct copy_range *ret_range);

/* Counts bytes that were copied. `reports` is true only in the calling thread of the job. */
void copy_state_account(struct copy_state *state, uint64_t bytes, bool reports);

/* Stops the job with an error, unless it has already failed. Takes ownership of the error. */
void copy_state_fail(struct copy_state *state, int result, struct error *error);

/* Open and close an endpoint for a thread. */
int copy_channel_open(struct copy_state *state, const struct copy_endpoint *endpoint,
                      unsigned thread, struct copy_channel *channel, struct error *error);
void copy_channel_close(struct copy_state *state, struct copy_channel *channel);
