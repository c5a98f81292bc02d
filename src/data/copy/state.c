/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/state.h"

#include <assert.h>
#include <errno.h>

const char *copy_write_code(int number, const char *code)
{
    int positive = number < 0 ? -number : number;

    return positive == ENOSPC || positive == EDQUOT ? "disk-full" : code;
}

int copy_state_begin(struct copy_state *state, const struct copy_job *job, struct error *error)
{
    state->job = job;
    state->range = job->range ? job->range : COPY_RANGE_DEFAULT;
    state->buffer_size = job->buffers.size ? job->buffers.size : COPY_BUFFER_DEFAULT;
    if (state->range % COPY_ALIGNMENT || state->buffer_size % COPY_ALIGNMENT)
        return error_set(error, "system", EINVAL,
                         "A copy job has ranges or buffers that are not aligned");
    for (size_t i = 0; i < job->count; i++) {
        if (__builtin_add_overflow(state->total, job->sizes[i], &state->total))
            return error_set(error, "system", EOVERFLOW, "Too many bytes to copy");
        state->ranges += job->sizes[i] / state->range + (job->sizes[i] % state->range > 0);
    }
    state->lanes = job->lanes ? copy_threads(job->lanes) : 1;
    for (unsigned i = 0; i < state->lanes; i++)
        state->next[i].object = job->count * i / state->lanes;
    /* Up to 200 progress reports, but not more than one for each MiB. */
    state->step = state->total / 200 > 1048576 ? state->total / 200 : 1048576;
    (void)pthread_mutex_init(&state->lock, NULL);
    return 0;
}

int copy_state_end(struct copy_state *state, struct error *error)
{
    assert(!state->channels);
    (void)pthread_mutex_destroy(&state->lock);
    if (state->result < 0)
        error_move(error, &state->error);
    else
        progress_update(state->job->progress, state->total, state->total);
    return state->result;
}

static bool take_from_lane(struct copy_state *state, unsigned lane, struct copy_range *ret_range)
{
    const struct copy_job *job = state->job;
    struct copy_range *next = &state->next[lane];
    size_t end = job->count * (lane + 1) / state->lanes;
    uint64_t left;

    while (next->object < end && next->offset >= job->sizes[next->object])
        *next = (struct copy_range){.object = next->object + 1};
    if (next->object == end)
        return false;
    left = job->sizes[next->object] - next->offset;
    next->length = left < state->range ? left : state->range;
    *ret_range = *next;
    next->offset += next->length;
    return true;
}

bool copy_state_take_range(struct copy_state *state, unsigned thread, struct copy_range *ret_range)
{
    bool found = false;

    (void)pthread_mutex_lock(&state->lock);
    for (unsigned i = 0; !found && i < state->lanes; i++)
        found = take_from_lane(state, (thread + i) % state->lanes, ret_range);
    (void)pthread_mutex_unlock(&state->lock);
    return found;
}

void copy_state_account(struct copy_state *state, uint64_t bytes, bool reports)
{
    uint64_t done = atomic_fetch_add(&state->done, bytes) + bytes;

    /* Only one thread reports, so `reported` needs no lock. The last report is left to
     * copy_state_end(), which knows whether the job has succeeded. */
    if (!reports || done - state->reported < state->step || done >= state->total)
        return;
    state->reported = done;
    progress_update(state->job->progress, done, state->total);
}

void copy_state_fail(struct copy_state *state, int result, struct error *error)
{
    (void)pthread_mutex_lock(&state->lock);
    if (state->result == 0) {
        state->result = result;
        error_move(&state->error, error);
        /* A thread may open a channel right after this loop, which would then not be cancelled. It
         * checks `stopped` before it submits a request, so this has to be set first. */
        atomic_store(&state->stopped, true);
        for (struct copy_channel *channel = state->channels; channel; channel = channel->next) {
            if (channel->ops->cancel)
                channel->ops->cancel(channel->context);
        }
    }
    (void)pthread_mutex_unlock(&state->lock);
    error_done(error);
}

int copy_channel_open(struct copy_state *state, const struct copy_endpoint *endpoint,
                      unsigned thread, struct copy_channel *channel, struct error *error)
{
    void *context = endpoint->context;

    if (endpoint->ops->open) {
        int r = endpoint->ops->open(endpoint->context, thread, &context, error);

        if (r < 0)
            return r;
    }
    *channel = (struct copy_channel){.ops = endpoint->ops, .context = context};
    (void)pthread_mutex_lock(&state->lock);
    channel->next = state->channels;
    state->channels = channel;
    (void)pthread_mutex_unlock(&state->lock);
    return 0;
}

void copy_channel_close(struct copy_state *state, struct copy_channel *channel)
{
    struct copy_channel **link = &state->channels;

    assert(channel->pending == 0);
    (void)pthread_mutex_lock(&state->lock);
    while (*link != channel)
        link = &(*link)->next;
    *link = channel->next;
    (void)pthread_mutex_unlock(&state->lock);
    if (channel->ops->close)
        channel->ops->close(channel->context);
}
