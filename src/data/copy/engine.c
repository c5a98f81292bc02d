/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/engine.h"

#include <assert.h>
#include <errno.h>
#include <sched.h>
#include <stdlib.h>

#include "data/copy/pipeline.h"
#include "data/copy/state.h"
#include "data/copy/thread-pool.h"

enum { PENDING_DEFAULT = 4 /* buffers for each thread if requests can be pending */ };

struct engine {
    struct copy_state state;
    unsigned threads;
    void **buffers;
    size_t count;
};

unsigned copy_threads(unsigned wanted)
{
    cpu_set_t set;
    int count = 1;

    if (wanted > COPY_THREADS_MAXIMUM)
        return COPY_THREADS_MAXIMUM;
    if (wanted)
        return wanted;
    if (sched_getaffinity(0, sizeof set, &set) == 0)
        count = CPU_COUNT(&set);
    if (count < 1)
        return 1;
    return count > 16 ? 16 : (unsigned)count;
}

static void *memory_get(void *context, size_t size)
{
    (void)context;
    return aligned_alloc(COPY_ALIGNMENT, size);
}

static void memory_put(void *context, void *buffer)
{
    (void)context;
    free(buffer);
}

static const struct copy_buffer_ops memory_buffers = {.get = memory_get, .put = memory_put};

static size_t buffers_wanted(const struct copy_job *job, unsigned threads)
{
    /* If both endpoints complete requests within `submit`, one buffer for each thread is enough.
     * Its memory then stays in the cache of the processor. */
    if (!job->source.ops->complete && !job->sink.ops->complete)
        return threads;
    return job->buffers.maximum ? job->buffers.maximum : (size_t)threads * PENDING_DEFAULT;
}

static int buffers_get(struct engine *engine, size_t wanted, struct error *error)
{
    const struct copy_buffers *buffers = &engine->state.job->buffers;
    const struct copy_buffer_ops *ops = buffers->ops ? buffers->ops : &memory_buffers;

    engine->buffers = calloc(wanted, sizeof *engine->buffers);
    while (engine->buffers && engine->count < wanted) {
        void *buffer = ops->get(buffers->context, engine->state.buffer_size);

        /* Fewer buffers than wanted are enough. */
        if (!buffer)
            break;
        assert((uintptr_t)buffer % COPY_ALIGNMENT == 0);
        engine->buffers[engine->count++] = buffer;
    }
    if (engine->count == 0)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for copy buffers");
    if (engine->threads > engine->count)
        engine->threads = (unsigned)engine->count;
    return 0;
}

static void buffers_put(struct engine *engine)
{
    const struct copy_buffers *buffers = &engine->state.job->buffers;
    const struct copy_buffer_ops *ops = buffers->ops ? buffers->ops : &memory_buffers;

    for (size_t i = 0; i < engine->count; i++)
        ops->put(buffers->context, engine->buffers[i]);
    free(engine->buffers);
}

/* Runs a thread with its share of the buffers. */
static int engine_thread(void *context, unsigned index, const atomic_bool *stop,
                         struct error *error)
{
    struct engine *engine = context;
    size_t first = engine->count * index / engine->threads;
    size_t next = engine->count * (index + 1) / engine->threads;

    (void)stop;
    (void)error;
    copy_pipeline_run(&engine->state, index, engine->buffers + first, next - first);
    return 0;
}

int copy_run(const struct copy_job *job, struct error *error)
{
    struct engine engine = {.threads = copy_threads(job->threads)};
    struct copy_state *state = &engine.state;
    struct error failure = ERROR_INIT;
    int r = copy_state_begin(state, job, error);

    if (r < 0)
        return r;
    if (engine.threads > state->ranges)
        engine.threads = (unsigned)state->ranges;
    if (job->buffers.maximum && engine.threads > job->buffers.maximum)
        engine.threads = (unsigned)job->buffers.maximum;
    if (engine.threads > 0) {
        /* All failures, also those of the threads, are collected in `state`. */
        r = buffers_get(&engine, buffers_wanted(job, engine.threads), &failure);
        if (r < 0)
            copy_state_fail(state, r, &failure);
        else
            (void)parallel_run(engine.threads, engine_thread, &engine, NULL);
        buffers_put(&engine);
    }
    return copy_state_end(state, error);
}
