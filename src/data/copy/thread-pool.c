/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/thread-pool.h"

#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>

#include "base/basic/text.h"
#include "data/copy/engine.h"

struct job_queue {
    struct pool_job *first, *last;
};

struct thread_pool {
    pool_work *work;
    void *context;
    pthread_t threads[COPY_THREADS_MAXIMUM];
    unsigned count, load;
    int policy; /* of the process */
    int event;  /* -1: none */

    pthread_mutex_t lock; /* protects the fields below */
    pthread_cond_t changed;
    struct job_queue waiting, done;
    bool paused;
    bool closing; /* a thread ends when no job is waiting */
};

static void push_job(struct job_queue *queue, struct pool_job *job)
{
    job->next = NULL;
    *(queue->first ? &queue->last->next : &queue->first) = job;
    queue->last = job;
}

static struct pool_job *pop_job(struct job_queue *queue)
{
    struct pool_job *job = queue->first;

    if (job)
        queue->first = job->next;
    return job;
}

static void *run_pool_thread(void *argument)
{
    struct thread_pool *pool = argument;

    (void)pthread_mutex_lock(&pool->lock);
    while (!pool->closing || pool->waiting.first) {
        struct pool_job *job = pool->paused ? NULL : pop_job(&pool->waiting);

        if (!job) {
            (void)pthread_cond_wait(&pool->changed, &pool->lock);
            continue;
        }
        (void)pthread_mutex_unlock(&pool->lock);
        pool->work(pool->context, job);
        (void)pthread_mutex_lock(&pool->lock);
        push_job(&pool->done, job);
        /* Without the lock: the thread that wakes up wants it, and may displace an idle one. */
        (void)pthread_mutex_unlock(&pool->lock);
        if (pool->event >= 0)
            (void)eventfd_write(pool->event, 1);
        (void)pthread_mutex_lock(&pool->lock);
    }
    (void)pthread_mutex_unlock(&pool->lock);
    return NULL;
}

/* Returns 0, or the errno of the first thread that could not be started. */
static int start_pool_threads(struct thread_pool *pool, unsigned threads)
{
    int number = 0;

    while (number == 0 && pool->count < threads) {
        number = pthread_create(&pool->threads[pool->count], NULL, run_pool_thread, pool);
        pool->count += number == 0;
    }
    return number;
}

static void join_pool_threads(const struct thread_pool *pool)
{
    for (unsigned i = 0; i < pool->count; i++)
        (void)pthread_join(pool->threads[i], NULL);
}

/* Leaving SCHED_IDLE needs the same right as lowering the nice value (sched(7)). */
static bool may_leave_idle(void)
{
    const int value = getpriority(PRIO_PROCESS, 0);

    return setpriority(PRIO_PROCESS, 0, value - 1) == 0 && setpriority(PRIO_PROCESS, 0, value) == 0;
}

static void set_policy(const struct thread_pool *pool, int policy)
{
    for (unsigned i = 0; i < pool->count; i++)
        (void)pthread_setschedparam(pool->threads[i], policy, &(struct sched_param){0});
}

int thread_pool_start(unsigned threads, bool idle, int event, pool_work *work, void *context,
                      struct thread_pool **ret_pool, struct error *error)
{
    struct thread_pool *pool = allocate(sizeof *pool);
    int number;

    /* Threads that would stay idle for good don't begin before their priority is raised. */
    *pool = (struct thread_pool){.work = work,
                                 .context = context,
                                 .policy = sched_getscheduler(0),
                                 .event = event,
                                 .lock = PTHREAD_MUTEX_INITIALIZER,
                                 .changed = PTHREAD_COND_INITIALIZER,
                                 .paused = idle && !may_leave_idle()};
    number = start_pool_threads(pool, threads);
    if (pool->count == 0) {
        free(pool);
        return error_set(error, "system", number, "Can't start a thread");
    }
    if (idle && !pool->paused)
        set_policy(pool, SCHED_IDLE);
    *ret_pool = pool;
    return 0;
}

void thread_pool_raise_priority(struct thread_pool *pool)
{
    set_policy(pool, pool->policy == SCHED_BATCH || pool->policy == SCHED_IDLE ? pool->policy
                                                                               : SCHED_OTHER);
    (void)pthread_mutex_lock(&pool->lock);
    pool->paused = false;
    (void)pthread_cond_broadcast(&pool->changed);
    (void)pthread_mutex_unlock(&pool->lock);
}

void thread_pool_add(struct thread_pool *pool, struct pool_job *job)
{
    pool->load++;
    (void)pthread_mutex_lock(&pool->lock);
    push_job(&pool->waiting, job);
    (void)pthread_cond_signal(&pool->changed);
    (void)pthread_mutex_unlock(&pool->lock);
}

struct pool_job *thread_pool_take(struct thread_pool *pool)
{
    struct pool_job *job;

    (void)pthread_mutex_lock(&pool->lock);
    job = pop_job(&pool->done);
    (void)pthread_mutex_unlock(&pool->lock);
    pool->load -= job != NULL;
    return job;
}

unsigned thread_pool_load(const struct thread_pool *pool)
{
    return pool->load;
}

void thread_pool_free(struct thread_pool *pool)
{
    if (!pool)
        return;
    (void)pthread_mutex_lock(&pool->lock);
    pool->closing = true;
    pool->waiting.first = NULL;
    (void)pthread_cond_broadcast(&pool->changed);
    (void)pthread_mutex_unlock(&pool->lock);
    join_pool_threads(pool);
    free(pool);
}

struct parallel_work {
    parallel_body body;
    void *context;
    struct pool_job jobs[COPY_THREADS_MAXIMUM];
    atomic_bool stop; /* the thread that sets it owns the next two */
    int result;
    struct error error;
};

static void run_parallel_job(void *context, struct pool_job *job)
{
    struct parallel_work *work = context;
    struct error error = ERROR_INIT;
    int r = work->body(work->context, (unsigned)(job - work->jobs), &work->stop, &error);

    if (r < 0 && !atomic_exchange(&work->stop, true)) {
        work->result = r;
        error_move(&work->error, &error);
    }
    error_done(&error);
}

int parallel_run(unsigned threads, parallel_body body, void *context, struct error *error)
{
    struct parallel_work work = {.body = body, .context = context};
    struct thread_pool pool = {.work = run_parallel_job,
                               .context = &work,
                               .event = -1,
                               .lock = PTHREAD_MUTEX_INITIALIZER,
                               .changed = PTHREAD_COND_INITIALIZER,
                               .closing = true};
    unsigned others = 0;

    /* The jobs come first, so that each thread begins as soon as it exists. */
    while (others + 1 < threads && others + 1 < COPY_THREADS_MAXIMUM)
        push_job(&pool.waiting, &work.jobs[++others]);
    (void)start_pool_threads(&pool, others);
    run_parallel_job(&work, &work.jobs[0]);
    join_pool_threads(&pool);
    if (work.result < 0)
        error_move(error, &work.error);
    return work.result;
}
