/* SPDX-License-Identifier: Apache-2.0 */
/* The state of the scheduler, for the files that implement it. Unless a comment says otherwise, the
 * caller of a function has its lock. */
#pragma once

#include "base/basic/text.h"
#include "programs/transfer/schedule/scheduler.h"
#include "programs/transfer/schedule/width.h"

/* An attempt that runs. Each thread has one. */
struct run {
    struct attempt attempt; /* first, so that the attempt_ functions find the rest */
    struct scheduler *scheduler;
    struct job *job;  /* NULL: the thread is idle */
    struct run *next; /* among those of the job, or among the idle ones */
    pthread_cond_t assigned;
    uint64_t begun_usec;
    bool probe; /* it only asks whether the object of a PUT has arrived */

    atomic_bool abandoned; /* its job does not count on it any more */
    atomic_bool shared;
    atomic_uint_least64_t position;      /* in the answer */
    atomic_uint_least64_t progress_usec; /* from attempt_wait() */

    /* Only its thread uses these. */
    struct buffer document; /* the answer, unless it is an object */
    bool overflowed, repeat, retry;
    unsigned delay_seconds;
};

struct lane {
    struct lane *next;
    struct outlet *outlet;
    struct job *queue, **queue_end;
    unsigned jobs;     /* that have begun and are not freed */
    unsigned active;   /* that have begun and are not finished */
    uint64_t sequence; /* of the last job that has begun */
    bool closed;
};

enum store_health {
    STORE_UNKNOWN, /* it has not answered yet */
    STORE_HEALTHY,
    STORE_BROKEN, /* a job has given up, and nothing has succeeded since */
};

struct scheduler {
    pthread_mutex_t lock;
    struct backend *backend;
    struct network *network;
    struct shared_totals *totals;

    struct lane *lanes;
    struct job *begun; /* the oldest first */
    struct run *idle;  /* the last one first, because its connections are open */
    unsigned running;  /* attempts */
    uint64_t sequence;

    struct width width;
    uint64_t work;    /* bytes, with an allowance for each job */
    unsigned moving;  /* jobs that count against the width */
    bool more_wanted; /* jobs wait because of the width */
    bool starved;     /* jobs wait because all connections are in use */
    unsigned hedge_credit;
    uint64_t ticked_usec;

    enum store_health health;
    uint64_t progress_usec;  /* of any job */
    uint64_t stalled_usec;   /* when no job had advanced for seconds, the last time (hedge.c) */
    uint64_t overtaken_usec; /* an upload that began then has been stored */
    uint64_t announced_usec; /* the end of the last pause that was logged */
};

enum { HEDGE_COST = 10, HEDGE_CREDIT_MAXIMUM = 8 * HEDGE_COST /* each job earns 1 */ };

/* --- scheduler.c --- */

/* Frees what is over, and begins all attempts that may begin. */
void scheduler_dispatch(struct scheduler *scheduler);

/* Sends the result, unless the job has one, and abandons its attempts. */
void scheduler_finish(struct job *job, int result, const struct error *error);

/* Fails the jobs that have not begun. */
void scheduler_fail_queued(struct scheduler *scheduler, int result, const struct error *error);

/* --- run.c --- */

/* Returns 0, or a negative errno if no thread can be started. */
int run_start(struct scheduler *scheduler, struct job *job, bool probe);
void run_abandon(struct run *run);

/* The number of its attempts that are not abandoned. */
unsigned job_live_runs(const struct job *job);

/* Returns how far the attempt has come, in bytes. */
uint64_t run_mark(const struct run *run);

/* --- retry.c --- */

/* Notes what the attempts of a job have achieved. */
void retry_note_progress(struct scheduler *scheduler, struct job *job, uint64_t now_usec);

/* Acts on the end of an attempt that has left its job. Takes the error. */
void retry_judge(struct run *run, int result, struct error *error);

/* Fails the job if its time is up. */
void retry_check_deadline(struct scheduler *scheduler, struct job *job, uint64_t now_usec);

/* --- hedge.c --- */

/* Begins second attempts beside stragglers, and abandons those that have lost. */
void hedge_stragglers(struct scheduler *scheduler, uint64_t now_usec);
