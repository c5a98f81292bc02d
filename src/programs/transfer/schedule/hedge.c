/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A few answers of a large store stall for seconds, and a restore waits for its last byte. So a
 * straggler gets a second attempt on another connection. In the long run at most one job in
 * HEDGE_COST does.
 */
#include "programs/transfer/schedule/state.h"

enum {
    RUNS_MAXIMUM = 3,
    HEDGES_MAXIMUM = 4,
    LEAD_BYTES = 256 << 10, /* an attempt that is so far behind has lost */
    CROWD_LEAST = 8,
    LAST_UPLOADS = 2,
    TICK_LATE_USEC = 5 * SCHEDULER_TICK_MSEC * 1000,
    SILENT_USEC = 2000000,
};

struct lateness {
    uint64_t now_usec;
    uint64_t limit_usec[WAIT_KINDS];
};

/* `shift` doubles the limit so many times. */
static bool run_is_late(const struct run *run, const struct lateness *lateness, unsigned shift)
{
    const struct watch *watch = &run->attempt.wire->watch;
    uint64_t waited = watch_waited_usec(watch, lateness->now_usec);
    int kind = watch->kind;

    if (run->shared)
        return false;
    /* Its result has to wait for the first attempt anyway. The second keeps it from failing. */
    if (job_is_ordered(run->job))
        return kind != WAIT_NONE &&
               waited >> shift > run->scheduler->network->settings.timeout_usec / 2;
    /* The question whether an object has arrived is cheap, so it is asked in half the time. */
    if (kind == WAIT_STORED && (!run->job->probed || run->job->runs->probe))
        waited *= 2;
    return waited >> shift > lateness->limit_usec[kind];
}

static bool job_is_late(const struct job *job, const struct lateness *lateness)
{
    if (job->finished || job->decided || job_live_runs(job) == 0)
        return false;
    for (const struct run *run = job->runs; run; run = run->next) {
        if (!run->abandoned && !run_is_late(run, lateness, job->hedges))
            return false;
    }
    return true;
}

static void abandon_losers(struct job *job, const struct lateness *lateness)
{
    uint64_t best = 0;

    for (const struct run *run = job->runs; run; run = run->next) {
        if (!run->abandoned && !run_is_late(run, lateness, 0) && run_mark(run) > best)
            best = run_mark(run);
    }
    for (struct run *run = job->runs; run && job_live_runs(job) > 1; run = run->next) {
        if (run_mark(run) + LEAD_BYTES < best)
            run_abandon(run);
    }
}

static bool may_hedge(const struct scheduler *scheduler, const struct job *job, uint64_t now_usec)
{
    return scheduler->hedge_credit >= HEDGE_COST && job->hedges < HEDGES_MAXIMUM &&
           job_live_runs(job) < RUNS_MAXIMUM && job->not_before_usec <= now_usec &&
           scheduler->running < scheduler->network->settings.connections;
}

/* Packs are sent in bursts, and a busy server then answers all of them late. It may be different
 * with the last few, which nothing can overtake. */
static bool upload_waits_in_line(const struct scheduler *scheduler, const struct run *run)
{
    unsigned uploads = 0;

    if (run->attempt.wire->watch.kind != WAIT_STORED || run->begun_usec < scheduler->overtaken_usec)
        return false;
    for (const struct job *job = scheduler->begun; job; job = job->next)
        uploads += !job->finished && job->command->verb == TRANSFER_OBJECT_PUT;
    return uploads > LAST_UPLOADS;
}

/* If only the answer to an upload is late, the object may be there already, and asking is cheap.
 * Sending it again can win only against a wait that is long beside the sending. */
static void hedge_job(struct scheduler *scheduler, struct job *job, uint64_t now_usec)
{
    const struct run *last = job->runs;
    const struct watch *watch = &last->attempt.wire->watch;
    bool probe = last->probe || (watch->kind == WAIT_STORED && !job->probed);

    if (last->attempt.verb == TRANSFER_OBJECT_PUT && !probe &&
        (watch_waited_usec(watch, now_usec) < usec_since(last->begun_usec, now_usec) / 3 ||
         upload_waits_in_line(scheduler, last)))
        return;
    if (run_start(scheduler, job, probe) < 0)
        return;
    job->probed = probe;
    job->hedges += !probe;
    scheduler->hedge_credit -= probe ? 1 : HEDGE_COST;
    scheduler->totals->counters.hedges++;
}

/* Only since a time when the whole store was silent. Otherwise the link may just be full, and more
 * requests would make that worse. */
static bool run_is_silent(const struct run *run, uint64_t now_usec)
{
    const struct watch *watch = &run->attempt.wire->watch;

    return !run->shared && watch->kind != WAIT_NONE &&
           watch_silent_usec(watch, now_usec) >= SILENT_USEC &&
           watch->alive_usec <= run->scheduler->stalled_usec;
}

/* A server that comes back may never answer what it got while it was away. So a silent read gets a
 * new attempt again and again. Its oldest one stays, because the server may only be slow. */
static void renew_silent_read(struct scheduler *scheduler, struct job *job, uint64_t now_usec)
{
    struct run *newest = NULL, *oldest = NULL;

    for (struct run *run = job->runs; run; run = run->next) {
        if (!run->abandoned) {
            newest = newest ? newest : run;
            oldest = run;
        }
    }
    if (!oldest || !run_is_silent(oldest, now_usec))
        return;
    /* The newest waits for work of the oldest, such as the login at a registry. It takes that over,
     * and gets more time for it. */
    if (newest->attempt.wire->watch.kind == WAIT_NONE &&
        usec_since(newest->begun_usec, now_usec) >
            SILENT_USEC / 2 * (job->takeovers + UINT64_C(1))) {
        run_abandon(oldest);
        job->takeovers++;
    }
    if (!run_is_silent(newest, now_usec))
        return;
    if (newest != oldest)
        run_abandon(newest);
    if (scheduler->running < scheduler->network->settings.connections &&
        run_start(scheduler, job, false) == 0)
        scheduler->totals->counters.hedges++;
}

static void renew_silent_reads(struct scheduler *scheduler, uint64_t now_usec)
{
    if (usec_since(scheduler->progress_usec, now_usec) >= SILENT_USEC)
        scheduler->stalled_usec = now_usec;
    for (struct job *job = scheduler->begun; job; job = job->next) {
        if (!job->finished && !job->decided && !job_is_ordered(job) &&
            job->command->verb != TRANSFER_OBJECT_PUT && job->not_before_usec <= now_usec)
            renew_silent_read(scheduler, job, now_usec);
    }
}

void hedge_stragglers(struct scheduler *scheduler, uint64_t now_usec)
{
    struct lateness lateness = {.now_usec = now_usec};
    unsigned late = 0;

    if (scheduler->network->settings.outage_usec > 0)
        renew_silent_reads(scheduler, now_usec);
    for (int kind = 0; kind < WAIT_KINDS; kind++)
        lateness.limit_usec[kind] = paces_late_usec(&scheduler->network->paces, kind);
    for (struct job *job = scheduler->begun; job; job = job->next) {
        if (!job_is_ordered(job))
            abandon_losers(job, &lateness);
        late += job_is_late(job, &lateness);
    }
    /* More requests don't help if most are late, or if this process had no processor. */
    if (late == 0 || (late >= CROWD_LEAST && late > scheduler->moving / 2) ||
        usec_since(scheduler->ticked_usec, now_usec) > TICK_LATE_USEC)
        return;
    for (struct job *job = scheduler->begun; job; job = job->next) {
        if (job_is_late(job, &lateness) && may_hedge(scheduler, job, now_usec))
            hedge_job(scheduler, job, now_usec);
    }
}
