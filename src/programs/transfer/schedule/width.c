/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/schedule/width.h"

#include <sys/param.h>

enum {
    FAR_LIMIT = 40, /* 2 GB/s from S3 */
    NEAR_LIMIT_PER_PROCESSOR = 4,
    NEAR_LIMIT_LEAST = 8,
    DELAY_USEC_PER_JOB = 250, /* S3 needs 10 ms and more, and a server in the same rack 2 ms */
    TRUSTED_OBJECTS = 4,
    LEAST_LIMIT = 4, /* by trials; throttling goes lower */
    /* Slower connections need more than half a second for a chunk. Above it, many do no harm. */
    THIN_RATE = 4 << 20,
    PAUSED_SHARE = 4, /* if a larger share of the jobs is paused, the store is not the limit */
    SETTLE_LEAST_USEC = 100000,
    MEASURE_USEC = 250000,
    ROUND_USEC = 500000,
    REST_FIRST_USEC = 2000000,
    REST_LAST_USEC = 16000000,
};

static unsigned clamp_count(uint64_t count, unsigned least, unsigned most)
{
    if (count < least)
        count = least;
    return count < most ? (unsigned)count : most;
}

struct width width_initial(const struct transfer_settings *settings, unsigned processors)
{
    /* Some connections are left for single requests and for second attempts. */
    unsigned spare = settings->connections < 4 ? 0 : (settings->connections + 15) / 16;
    unsigned ceiling = settings->connections - spare;
    unsigned limit = settings->rate == 0
                         ? FAR_LIMIT
                         : clamp_count(settings->rate / THIN_RATE, LEAST_LIMIT, FAR_LIMIT);

    limit = clamp_count(limit, 1, ceiling);
    return (struct width){.limit = limit,
                          .ceiling = ceiling,
                          .near_limit =
                              MAX(processors * NEAR_LIMIT_PER_PROCESSOR, NEAR_LIMIT_LEAST),
                          .far_limit = limit,
                          .shortest_usec = UINT64_MAX,
                          .shortest_object_usec = UINT64_MAX,
                          .rest_usec = REST_FIRST_USEC};
}

void width_count_answer(struct width *width, bool throttled)
{
    width->answers++;
    width->throttled += throttled;
}

/* The shortest one counts, because the others also have the time that was spent in queues. A
 * registry may be near and redirect to a bucket that is not, so soon only objects count. */
void width_count_delay(struct width *width, uint64_t delay_usec, bool of_object)
{
    uint64_t shortest;

    if (width->far_limit == 0)
        return;
    width->shortest_usec = MIN(width->shortest_usec, delay_usec);
    if (of_object) {
        width->shortest_object_usec = MIN(width->shortest_object_usec, delay_usec);
        width->objects++;
    }
    shortest =
        width->objects < TRUSTED_OBJECTS ? width->shortest_usec : width->shortest_object_usec;
    width->limit = clamp_count(shortest / DELAY_USEC_PER_JOB, width->near_limit, width->far_limit);
}

static void change_limit(struct width *width, unsigned limit)
{
    width->limit = limit;
    width->far_limit = 0;
    width->steady_since_usec = 0;
}

/* In proportion, so that a single refusal among hundreds of answers changes nothing. */
static void obey_throttling(struct width *width, uint64_t now_usec)
{
    unsigned cut;

    if (now_usec - width->round_since_usec < ROUND_USEC)
        return;
    cut = width->throttled == 0
              ? 0
              : (unsigned)((uint64_t)width->limit * width->throttled / width->answers / 2);
    width->round_since_usec = now_usec;
    width->answers = width->throttled = 0;
    if (cut == 0)
        return;
    change_limit(width, width->limit - cut);
    width->base_limit = 0;
    width->cautious = true;
    width->try_fewer = false;
    width->rest_until_usec = now_usec + REST_FIRST_USEC;
}

/* More connections have to bring a quarter of what they could. Few have to bring half, because the
 * processors limit a near store, and its rate varies with their other work. Fewer connections must
 * cost almost nothing. */
static bool trial_has_paid(const struct width *width, double rate)
{
    double growth = (double)width->limit / width->base_limit - 1;
    double share = width->limit < FAR_LIMIT ? 0.5 : 0.25;

    return rate >= width->base_rate * (growth > 0 ? 1 + growth * share : 0.95);
}

static void begin_trial(struct width *width, double rate)
{
    unsigned limit = width->limit;
    bool thin = rate / limit < THIN_RATE && limit > LEAST_LIMIT;
    bool enough = limit == width->ceiling || width->paused_seen > width->jobs_seen / PAUSED_SHARE;

    width->try_fewer = thin && (width->try_fewer || enough);
    if (width->try_fewer)
        limit = clamp_count(limit * 3 / 4, LEAST_LIMIT, width->ceiling);
    else if (!enough)
        limit = clamp_count(limit + (width->cautious ? (limit + 1) / 2 : limit), 1, width->ceiling);
    width->base_limit = limit == width->limit ? 0 : width->limit;
    width->base_rate = rate;
    change_limit(width, limit);
}

static void judge_rate(struct width *width, double rate, uint64_t now_usec)
{
    if (width->base_limit > 0 && !trial_has_paid(width, rate)) {
        change_limit(width, width->base_limit);
        width->base_limit = 0;
        width->cautious = true;
        width->try_fewer = !width->try_fewer;
        width->rest_until_usec = now_usec + width->rest_usec;
        if (width->rest_usec < REST_LAST_USEC)
            width->rest_usec *= 2;
        return;
    }
    if (width->base_limit > 0)
        width->rest_usec = REST_FIRST_USEC;
    if (now_usec >= width->rest_until_usec && rate > 0)
        begin_trial(width, rate);
}

static void begin_measuring(struct width *width, const struct width_sample *sample)
{
    width->measured_since_usec = sample->now_usec;
    width->work_then = sample->work;
    width->jobs_seen = width->paused_seen = 0;
}

void width_observe(struct width *width, const struct width_sample *sample)
{
    uint64_t now = sample->now_usec, settle = SETTLE_LEAST_USEC + 2 * sample->delay_usec, span;

    obey_throttling(width, now);
    /* The rate says something about the limit only while the limit decides what runs. */
    if (!sample->more_wanted || sample->jobs > width->limit + width->limit / 16 + 1) {
        width->steady_since_usec = 0;
        return;
    }
    if (width->steady_since_usec == 0)
        width->steady_since_usec = now;
    width->jobs_seen += sample->jobs;
    width->paused_seen += sample->paused;
    if (now - width->steady_since_usec < settle)
        begin_measuring(width, sample);
    span = now - width->measured_since_usec;
    if (span < MEASURE_USEC || span < 2 * sample->delay_usec)
        return;
    judge_rate(width, (double)(sample->work - width->work_then) * 1e6 / (double)span, now);
    begin_measuring(width, sample);
}
