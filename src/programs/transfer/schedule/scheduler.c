/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/schedule/scheduler.h"

#include "base/basic/clock.h"
#include "data/copy/engine.h"
#include "programs/transfer/schedule/state.h"

enum {
    /* A client that reads nothing for so long has stopped: its jobs leave the width to others. */
    STOPPED_USEC = 100000,
    EVICT_USEC = 300000, /* after this also their connections, if others need them */
    /* A server is behind if this share of the uploads has waited so long for its answer. */
    BEHIND_SHARE = 8,
    BEHIND_USEC = 1000000,
};

struct scheduler *scheduler_new(struct backend *backend, struct network *network,
                                struct shared_totals *totals)
{
    struct scheduler *scheduler = allocate(sizeof *scheduler);

    (void)pthread_mutex_init(&scheduler->lock, NULL);
    scheduler->backend = backend;
    scheduler->network = network;
    scheduler->totals = totals;
    scheduler->width = width_initial(&network->settings, copy_threads(0));
    scheduler->hedge_credit = HEDGE_CREDIT_MAXIMUM;
    return scheduler;
}

void scheduler_finish(struct job *job, int result, const struct error *error)
{
    if (job->finished)
        return;
    job->finished = true;
    job->lane->active--;
    job_send_result(job, result, error);
    for (struct run *run = job->runs; run; run = run->next)
        run_abandon(run);
}

static struct job *lane_take_first(struct lane *lane)
{
    struct job *job = lane->queue;

    lane->queue = STEAL_PTR(job->next);
    if (!lane->queue)
        lane->queue_end = &lane->queue;
    return job;
}

static void lane_fail_queued(struct lane *lane, int result, const struct error *error)
{
    while (lane->queue) {
        CLEANUP(free_job) struct job *job = lane_take_first(lane);

        job_send_result(job, result, error);
    }
}

void scheduler_fail_queued(struct scheduler *scheduler, int result, const struct error *error)
{
    for (struct lane *lane = scheduler->lanes; lane; lane = lane->next)
        lane_fail_queued(lane, result, error);
}

static void free_what_is_over(struct scheduler *scheduler)
{
    for (struct job **link = &scheduler->begun, *job; (job = *link);) {
        if (!job->finished || job->runs || job->answering) {
            link = &job->next;
            continue;
        }
        *link = job->next;
        job->lane->jobs--;
        job_free(job);
    }
    for (struct lane **link = &scheduler->lanes, *lane; (lane = *link);) {
        if (!lane->closed || lane->jobs > 0) {
            link = &lane->next;
            continue;
        }
        *link = lane->next;
        outlet_free(lane->outlet);
        free(lane);
    }
}

static bool waits_for_client(const struct job *job, uint64_t now_usec)
{
    return job_has_answer(job) && outlet_stopped_usec(job->outlet, now_usec) > STOPPED_USEC;
}

/* Returns whether the attempt has begun. Without any thread, nothing would ever run the job. */
static bool try_attempt(struct scheduler *scheduler, struct job *job)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    int r;

    if (scheduler->running >= scheduler->network->settings.connections) {
        scheduler->starved = true;
        return false;
    }
    r = run_start(scheduler, job, false);
    if (r < 0 && scheduler->running == 0)
        scheduler_finish(job, error_set(&error, "system", r, "Can't start a thread for the store"),
                         &error);
    return r == 0;
}

/* A job that waits for its next attempt still counts against the width. Otherwise a store that
 * fails fast would get every job of the queue at once. */
static void continue_begun(struct scheduler *scheduler, uint64_t now_usec)
{
    unsigned busy = 0;

    scheduler->moving = 0;
    for (const struct job *job = scheduler->begun; job; job = job->next) {
        if (job->finished || waits_for_client(job, now_usec))
            continue;
        scheduler->moving++;
        busy += job_live_runs(job) > 0;
    }
    for (struct job *job = scheduler->begun; job; job = job->next) {
        if (job->finished || job->decided || job->not_before_usec > now_usec ||
            job_live_runs(job) > 0 || waits_for_client(job, now_usec))
            continue;
        if ((busy < scheduler->width.limit || job->lane->active == 1) &&
            try_attempt(scheduler, job))
            busy++;
    }
}

static bool first_may_begin(const struct scheduler *scheduler, const struct lane *lane,
                            uint64_t now_usec)
{
    if (!lane->queue || waits_for_client(lane->queue, now_usec))
        return false;
    for (const struct job *earlier = scheduler->begun; earlier; earlier = earlier->next) {
        if (job_follows(lane->queue, earlier))
            return false;
    }
    return true;
}

/* The lane with the fewest jobs, and among those the one that has waited longest. */
static struct lane *choose_lane(const struct scheduler *scheduler, uint64_t now_usec)
{
    struct lane *best = NULL;

    for (struct lane *lane = scheduler->lanes; lane; lane = lane->next) {
        bool better = !best || lane->active < best->active ||
                      (lane->active == best->active && lane->sequence < best->sequence);

        if (better && first_may_begin(scheduler, lane, now_usec))
            best = lane;
    }
    return best;
}

static struct job *begin_first(struct scheduler *scheduler, struct lane *lane, uint64_t now_usec)
{
    struct job *job = lane_take_first(lane), **end = &scheduler->begun;

    while (*end)
        end = &(*end)->next;
    *end = job;
    job->begun_usec = job->progress_usec = job->not_before_usec = now_usec;
    lane->jobs++;
    lane->active++;
    lane->sequence = ++scheduler->sequence;
    scheduler->moving++;
    if (scheduler->hedge_credit < HEDGE_CREDIT_MAXIMUM)
        scheduler->hedge_credit++;
    return job;
}

/* A lane without a job may exceed the width, so a single request never waits for bulk data. */
static void begin_queued(struct scheduler *scheduler, uint64_t now_usec)
{
    struct lane *lane;

    while ((lane = choose_lane(scheduler, now_usec))) {
        scheduler->more_wanted = lane->active > 0 && scheduler->moving >= scheduler->width.limit;
        if (scheduler->more_wanted)
            return;
        scheduler->starved |= scheduler->running >= scheduler->network->settings.connections;
        if (scheduler->starved || !try_attempt(scheduler, begin_first(scheduler, lane, now_usec)))
            return;
    }
}

void scheduler_dispatch(struct scheduler *scheduler)
{
    uint64_t now = clock_now_usec();

    scheduler->starved = scheduler->more_wanted = false;
    free_what_is_over(scheduler);
    continue_begun(scheduler, now);
    begin_queued(scheduler, now);
    scheduler->totals->width = scheduler->width.limit;
}

/* Ends attempts that wait for a stopped client while others wait for them or their connections.
 * Their jobs go on later, from where they are. */
static void evict_blocked(struct scheduler *scheduler, uint64_t now_usec)
{
    for (const struct job *job = scheduler->begun; job; job = job->next) {
        if (job->command->verb != TRANSFER_OBJECT_GET ||
            outlet_stopped_usec(job->outlet, now_usec) < EVICT_USEC)
            continue;
        for (struct run *run = job->runs; run; run = run->next) {
            if (!run->abandoned && (run->shared || scheduler->starved))
                run_abandon(run);
        }
    }
}

/* The buffers of each new connection take megabytes at once. That would look like a higher rate,
 * and a slow server would get so many uploads that it answers none in time. */
static bool server_is_behind(const struct scheduler *scheduler, uint64_t now_usec)
{
    unsigned unanswered = 0;

    for (const struct job *job = scheduler->begun; job; job = job->next) {
        const struct watch *watch = job->runs ? &job->runs->attempt.wire->watch : NULL;

        unanswered +=
            watch && watch->kind == WAIT_STORED && watch_waited_usec(watch, now_usec) > BEHIND_USEC;
    }
    return unanswered > scheduler->moving / BEHIND_SHARE;
}

static unsigned count_paused_jobs(const struct scheduler *scheduler, uint64_t now_usec)
{
    unsigned paused = 0;

    for (const struct job *job = scheduler->begun; job; job = job->next)
        paused +=
            job->runs && job->runs->attempt.wire->watch.paused && !waits_for_client(job, now_usec);
    return paused;
}

static void adapt_width(struct scheduler *scheduler, uint64_t now_usec)
{
    const struct paces *paces = &scheduler->network->paces;
    const struct width_sample sample = {.now_usec = now_usec,
                                        .work = scheduler->work,
                                        .jobs = scheduler->moving,
                                        .paused = count_paused_jobs(scheduler, now_usec),
                                        .more_wanted = scheduler->more_wanted &&
                                                       !server_is_behind(scheduler, now_usec),
                                        .delay_usec = paces_usual_usec(paces, WAIT_ANSWER)};

    width_observe(&scheduler->width, &sample);
}

bool scheduler_tick(struct scheduler *scheduler)
{
    uint64_t now;
    bool busy;

    (void)pthread_mutex_lock(&scheduler->lock);
    now = clock_now_usec();
    for (struct job *job = scheduler->begun; job; job = job->next) {
        bool idle =
            job->command->verb == TRANSFER_OBJECT_GET && job->delivered == job->counted_mark;

        if (job->finished)
            continue;
        if (idle)
            job_flush(job);
        retry_note_progress(scheduler, job, now);
        retry_check_deadline(scheduler, job, now);
    }
    hedge_stragglers(scheduler, now);
    evict_blocked(scheduler, now);
    adapt_width(scheduler, now);
    scheduler_dispatch(scheduler);
    scheduler->ticked_usec = now;
    busy = scheduler->begun != NULL;
    for (const struct lane *lane = scheduler->lanes; lane; lane = lane->next)
        busy |= lane->queue != NULL;
    (void)pthread_mutex_unlock(&scheduler->lock);
    return busy;
}

struct lane *scheduler_open_lane(struct scheduler *scheduler, struct outlet *outlet)
{
    struct lane *lane = allocate(sizeof *lane);

    lane->outlet = outlet;
    lane->queue_end = &lane->queue;
    (void)pthread_mutex_lock(&scheduler->lock);
    lane->next = scheduler->lanes;
    scheduler->lanes = lane;
    (void)pthread_mutex_unlock(&scheduler->lock);
    return lane;
}

void scheduler_close_lane(struct scheduler *scheduler, struct lane *lane)
{
    (void)pthread_mutex_lock(&scheduler->lock);
    outlet_close(lane->outlet);
    lane->closed = true;
    lane_fail_queued(lane, -ECANCELED, NULL);
    for (struct job *job = scheduler->begun; job; job = job->next) {
        if (job->lane == lane)
            scheduler_finish(job, -ECANCELED, NULL);
    }
    scheduler_dispatch(scheduler);
    (void)pthread_mutex_unlock(&scheduler->lock);
}

void scheduler_submit(struct scheduler *scheduler, struct lane *lane, struct job *job)
{
    (void)pthread_mutex_lock(&scheduler->lock);
    job->lane = lane;
    *lane->queue_end = job;
    lane->queue_end = &job->next;
    if (lane->queue == job)
        scheduler_dispatch(scheduler);
    (void)pthread_mutex_unlock(&scheduler->lock);
}
