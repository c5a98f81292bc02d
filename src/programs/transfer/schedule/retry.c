/* SPDX-License-Identifier: Apache-2.0 */
/* When a job is tried again, and when it gives up. */
#include <errno.h>
#include <sys/random.h>

#include "base/basic/clock.h"
#include "base/basic/log.h"
#include "programs/transfer/schedule/state.h"

enum {
    REPEATS_MAXIMUM = 5,
    FREE_UPLOADS = 4,
    JOB_WORK_BYTES = 64 << 10, /* so that the width also adapts to jobs without data */
    PAUSE_FIRST_USEC = 50000,
    PAUSE_THROTTLED_USEC = 200000,
    PAUSE_LAST_USEC = 2000000,
    PAUSE_AWAITED_USEC = 500000, /* the last one with `outage_usec`, unless the store throttles */
    /* A server may still be working on a request whose connection has broken. */
    PAUSE_ORDERED_USEC = 250000,
    BRIEF_LEAST_USEC = 2000000,
    BUSY_FACTOR = 3,       /* of the time for a job, if the store is busy with others */
    EXCUSED_SECONDS = 300, /* for all pauses of a job that the server asks for */
    SILENT_PAUSE_SECONDS = 5,
    STALLED_USEC = 500000,
};

static uint64_t least_of(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t most_of(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t full_time(const struct scheduler *scheduler)
{
    return scheduler->network->settings.timeout_usec;
}

/* For a store that has never been reached, or has just used up the full time of another job. */
static uint64_t brief_time(const struct scheduler *scheduler)
{
    return least_of(full_time(scheduler), most_of(full_time(scheduler) / 8, BRIEF_LEAST_USEC));
}

/* For a store that has not answered yet, or is broken. `usual`: unless the caller awaits it. */
static uint64_t time_unless_healthy(const struct scheduler *scheduler, uint64_t usual)
{
    uint64_t awaited =
        scheduler->health == STORE_UNKNOWN ? scheduler->network->settings.outage_usec : 0;

    return least_of(full_time(scheduler), most_of(usual, awaited));
}

static void note_success(struct scheduler *scheduler, uint64_t now_usec)
{
    scheduler->health = STORE_HEALTHY;
    scheduler->progress_usec = now_usec;
}

/* Each byte of an object counts once, however often it is moved. */
static void count_bytes(struct scheduler *scheduler, struct job *job, uint64_t mark)
{
    struct transfer_counters *counters = &scheduler->totals->counters;
    uint64_t added = mark > job->counted_mark ? mark - job->counted_mark : 0;

    job->counted_mark += added;
    scheduler->work += added;
    if (job->command->verb == TRANSFER_OBJECT_GET)
        counters->received += added;
    if (job->command->verb == TRANSFER_OBJECT_PUT)
        counters->sent += added;
}

/* Whether an attempt that ran at the job's last progress has brought the next one. */
static bool answer_has_continued(const struct job *job)
{
    for (const struct run *run = job->runs; run; run = run->next) {
        if (run->begun_usec < job->progress_usec + SCHEDULER_TICK_MSEC * UINT64_C(1000) &&
            run_mark(run) >= job->progress_mark + WATCH_ALIVE_BYTES)
            return true;
    }
    return false;
}

void retry_note_progress(struct scheduler *scheduler, struct job *job, uint64_t now_usec)
{
    uint64_t mark = job->delivered;

    /* Time that it waits for us or for its client does not count against a job. */
    if (job_live_runs(job) == 0 && now_usec > job->not_before_usec) {
        job->progress_usec =
            least_of(now_usec, job->progress_usec + now_usec - job->not_before_usec);
        job->not_before_usec = now_usec;
    }
    for (const struct run *run = job->runs; run; run = run->next) {
        const struct watch *watch = &run->attempt.wire->watch;

        mark = most_of(mark, run_mark(run));
        job->progress_usec = most_of(job->progress_usec, run->progress_usec);
        if (watch->paused && mark >= job->progress_mark)
            job->progress_usec = now_usec;
        /* An upload begins at its first byte again, which can take longer than the time limit. */
        if (watch->sent > 0 && watch->kind == WAIT_SEND && job->streak < FREE_UPLOADS)
            job->progress_usec = most_of(job->progress_usec, watch->alive_usec);
    }
    count_bytes(scheduler, job, mark);
    if (mark < job->progress_mark + WATCH_ALIVE_BYTES)
        return;
    if (!answer_has_continued(job))
        job->lost_usec += usec_since(job->progress_usec, now_usec);
    job->progress_mark = mark;
    job->progress_usec = now_usec;
    job->streak = 0;
    /* What is sent may only have reached the kernel or a proxy. */
    if (job_has_answer(job))
        note_success(scheduler, now_usec);
}

/* If no other job has advanced either, the store is at fault and not this object. Then those in the
 * queue would each wait just as long. */
static void give_up(struct scheduler *scheduler, struct job *job, uint64_t now_usec)
{
    uint64_t waited = usec_since(job->progress_usec, now_usec);
    unsigned attempts = job->failures + (job_live_runs(job) > 0);

    if (attempts > 1)
        (void)error_wrap(&job->error, 0, "Gave up after %u attempts in %.0f s", attempts,
                         (double)usec_since(job->begun_usec, now_usec) / 1e6);
    scheduler_finish(job, job->result, &job->error);
    if (usec_since(scheduler->progress_usec, now_usec) < most_of(waited / 2, brief_time(scheduler)))
        return;
    scheduler->health = STORE_BROKEN;
    scheduler_fail_queued(scheduler, job->result, &job->error);
}

static uint64_t choose_pause(const struct scheduler *scheduler, const struct run *run)
{
    const struct job *job = run->job;
    bool throttled = error_is(&job->error, "store-throttled");
    bool awaited = scheduler->network->settings.outage_usec > 0 && !throttled;
    uint64_t pause = throttled ? PAUSE_THROTTLED_USEC : PAUSE_FIRST_USEC;
    uint32_t chance = 0;

    pause = least_of(
        pause << least_of(job->streak, 16),
        least_of(awaited ? PAUSE_AWAITED_USEC : PAUSE_LAST_USEC, full_time(scheduler) / 8));
    /* The nodes of a fleet fail together, and must not come back together. */
    if (getrandom(&chance, sizeof chance, GRND_NONBLOCK) > 0)
        pause = pause / 2 + chance % (pause / 2 + 1);
    if (job_is_ordered(job) && run_mark(run) > 0)
        pause = most_of(pause, least_of(PAUSE_ORDERED_USEC, full_time(scheduler) / 8));
    return pause + run->delay_seconds * UINT64_C(1000000);
}

static bool others_succeed(const struct scheduler *scheduler, const struct job *job,
                           uint64_t now_usec)
{
    return scheduler->progress_usec > job->progress_usec &&
           usec_since(scheduler->progress_usec, now_usec) < full_time(scheduler) / 2;
}

/* Returns for how long the job may fail as it has just done. */
static uint64_t time_for_failures(const struct scheduler *scheduler, const struct job *job,
                                  uint64_t now_usec)
{
    if (scheduler->health != STORE_HEALTHY)
        return time_unless_healthy(scheduler, brief_time(scheduler));
    if (error_is(&job->error, "store-throttled") && others_succeed(scheduler, job, now_usec))
        return BUSY_FACTOR * full_time(scheduler);
    return full_time(scheduler);
}

/* A pause that the server asks for does not count as time without progress. But it does for a
 * caller with `outage_usec`, for which a pod waits. */
static void excuse_pause(struct scheduler *scheduler, struct job *job, unsigned seconds,
                         uint64_t now_usec)
{
    if (scheduler->network->settings.outage_usec > 0 || job->excused + seconds > EXCUSED_SECONDS)
        return;
    job->excused += seconds;
    job->progress_usec += seconds * UINT64_C(1000000);
    if (seconds > SILENT_PAUSE_SECONDS && now_usec >= scheduler->announced_usec) {
        log_warning("The store asks for a pause of %u s", seconds);
        scheduler->announced_usec = job->not_before_usec;
    }
}

static void plan_retry(struct scheduler *scheduler, const struct run *run, uint64_t now_usec)
{
    struct job *job = run->job;

    if (scheduler->health == STORE_UNKNOWN && !error_is(&job->error, "store-unreachable"))
        scheduler->health = STORE_HEALTHY;
    job->not_before_usec = now_usec + choose_pause(scheduler, run);
    job->streak++;
    if (job_live_runs(job) > 0)
        return;
    excuse_pause(scheduler, job, run->delay_seconds, now_usec);
    if (usec_since(job->progress_usec, job->not_before_usec) >=
        time_for_failures(scheduler, job, now_usec))
        give_up(scheduler, job, now_usec);
    else
        scheduler->totals->counters.retries++;
}

static bool is_temporary(const struct error *error)
{
    static const char *const codes[] = {"store-unreachable", "store-timeout", "store-throttled",
                                        "store-server",      "store-answer",  NULL};

    return error_is_one_of(error, codes);
}

/* The client learns the result of an ordered job only when no attempt can take effect any more. */
static void finish_if_quiet(struct job *job)
{
    if (!job_is_ordered(job) || !job->runs)
        scheduler_finish(job, job->result, &job->error);
}

void retry_judge(struct run *run, int result, struct error *error)
{
    struct scheduler *scheduler = run->scheduler;
    struct job *job = run->job;
    const struct wire_outcome *last = &run->attempt.wire->last;
    uint64_t now = clock_now_usec();

    job_flush(job);
    if (job->finished || run->abandoned || (run->probe && result < 0)) {
        job->not_before_usec = most_of(job->not_before_usec, now);
        return;
    }
    width_count_answer(&scheduler->width, result < 0 && error_is(error, "store-throttled"));
    if (last->status > 0 && run->attempt.verb != TRANSFER_OBJECT_PUT)
        width_count_delay(&scheduler->width, last->delay_usec,
                          run->attempt.verb == TRANSFER_OBJECT_GET);
    if (result == 0 && run->attempt.verb == TRANSFER_OBJECT_PUT)
        scheduler->overtaken_usec = most_of(scheduler->overtaken_usec, run->begun_usec);
    if (!job->decided) {
        job->result = result;
        job->failures += result < 0;
        error_move(&job->error, error);
        job->may_pass = result < 0 && (run->retry || is_temporary(&job->error));
    }
    if (!job->decided && result < 0 && run->repeat && job->repeats++ < REPEATS_MAXIMUM) {
        job->not_before_usec = now;
        scheduler->totals->counters.retries++;
    } else if (!job->decided && job->may_pass) {
        plan_retry(scheduler, run, now);
    } else {
        job->decided = true;
        scheduler->work += JOB_WORK_BYTES;
        if (job->result == 0 || job->result == -ENOENT)
            note_success(scheduler, now);
        finish_if_quiet(job);
    }
}

/* Each new attempt may bring some bytes and then stall like the last. A caller with `outage_usec`
 * can do without the store, so the stalls of a read add up for it. It is not given up while any
 * bytes arrive, because a full link also keeps single answers waiting. */
static bool stalls_have_used_up_time(const struct scheduler *scheduler, const struct job *job,
                                     uint64_t now_usec)
{
    if (scheduler->network->settings.outage_usec == 0 || !job_has_answer(job) ||
        job->lost_usec + usec_since(job->progress_usec, now_usec) < full_time(scheduler))
        return false;
    for (const struct run *run = job->runs; run; run = run->next) {
        if (watch_silent_usec(&run->attempt.wire->watch, now_usec) < STALLED_USEC)
            return false;
    }
    return usec_since(scheduler->progress_usec, now_usec) >= STALLED_USEC;
}

/* Also ends jobs whose attempts hang outside of a request: in DNS, or in a credential helper. If
 * the time has gone into retries, their reason is reported, whether or not the last has ended. */
void retry_check_deadline(struct scheduler *scheduler, struct job *job, uint64_t now_usec)
{
    uint64_t limit = full_time(scheduler), waited = usec_since(job->progress_usec, now_usec);
    bool connecting = true, alive = false;

    if (job->decided || job_live_runs(job) == 0)
        return;
    for (const struct run *run = job->runs; run; run = run->next) {
        const struct watch *watch = &run->attempt.wire->watch;

        connecting &= watch->kind == WAIT_CONNECT;
        /* It repeats bytes of an earlier attempt, or reads the pages of a listing. */
        alive |=
            !run->abandoned && watch->moved > 0 && watch_silent_usec(watch, now_usec) < limit / 4;
    }
    if (scheduler->health == STORE_BROKEN || (scheduler->health == STORE_UNKNOWN && connecting))
        limit = time_unless_healthy(scheduler, 2 * brief_time(scheduler));
    /* Buffers take an upload at once, and then it waits until a slow server has time for it. */
    else if (job->command->verb == TRANSFER_OBJECT_PUT && others_succeed(scheduler, job, now_usec))
        limit *= BUSY_FACTOR;
    if (stalls_have_used_up_time(scheduler, job, now_usec))
        waited += job->lost_usec;
    else if (waited < limit || alive)
        return;
    if (!job->error.code && connecting)
        job->result = error_set(&job->error, "store-unreachable", EHOSTUNREACH,
                                "No connection to the store within %.0f s", (double)waited / 1e6);
    else if (!job->may_pass)
        job->result =
            error_set(&job->error, "store-timeout", ETIMEDOUT,
                      "A request to the store made no progress for %.0f s", (double)waited / 1e6);
    give_up(scheduler, job, now_usec);
}
