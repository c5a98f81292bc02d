/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/parallel.h"

#include <pthread.h>

#include "data/copy/engine.h"

struct parallel_work {
    parallel_body body;
    void *context;
    atomic_bool stop;
    pthread_mutex_t lock; /* protects the fields below */
    int result;
    struct error error;
};

struct worker {
    struct parallel_work *work;
    unsigned index;
    pthread_t thread;
};

static void record_first_error(struct parallel_work *work, int result, struct error *error)
{
    (void)pthread_mutex_lock(&work->lock);
    if (work->result == 0) {
        work->result = result;
        error_move(&work->error, error);
    }
    (void)pthread_mutex_unlock(&work->lock);
    error_done(error);
    atomic_store(&work->stop, true);
}

static void *worker_main(void *argument)
{
    struct worker *worker = argument;
    struct error error = ERROR_INIT;
    int r = worker->work->body(worker->work->context, worker->index, &worker->work->stop, &error);

    if (r < 0)
        record_first_error(worker->work, r, &error);
    return NULL;
}

int parallel_run(unsigned threads, parallel_body body, void *context, struct error *error)
{
    struct parallel_work work = {
        .body = body, .context = context, .lock = PTHREAD_MUTEX_INITIALIZER};
    struct worker workers[COPY_THREADS_MAXIMUM];
    unsigned started = 1;

    if (threads > COPY_THREADS_MAXIMUM)
        threads = COPY_THREADS_MAXIMUM;
    for (; started < threads; started++) {
        workers[started] = (struct worker){.work = &work, .index = started};
        /* With fewer threads the work takes longer but is still done completely. */
        if (pthread_create(&workers[started].thread, NULL, worker_main, &workers[started]) != 0)
            break;
    }
    workers[0] = (struct worker){.work = &work};
    (void)worker_main(&workers[0]);
    for (unsigned i = 1; i < started; i++)
        (void)pthread_join(workers[i].thread, NULL);
    if (work.result < 0)
        error_move(error, &work.error);
    return work.result;
}
