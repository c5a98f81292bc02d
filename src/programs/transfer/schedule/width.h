/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How many jobs run at a time. Too few leave a fast link empty. Too many share a slow link so
 * thinly that all complete late, and each connection costs a handshake. So the number is changed on
 * trial now and then, and the change is kept if the rate justifies it. A trial takes a third of a
 * second. Until the first one, the number follows the time that the store needs to answer. This
 * reads no clock.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "programs/transfer/wire/settings.h"

struct width {
    unsigned limit, ceiling;

    /* For a store that answers at once, and late. The latter is 0 when delays count no more. */
    unsigned near_limit, far_limit;
    uint64_t shortest_usec, shortest_object_usec; /* of all delays, and of those of objects */
    unsigned objects;

    unsigned base_limit; /* before the change that is on trial; 0: no trial */
    double base_rate;
    bool cautious;  /* a trial has failed, or the server has throttled */
    bool try_fewer; /* next time */
    uint64_t rest_usec, rest_until_usec;

    uint64_t steady_since_usec; /* the jobs have matched the limit; 0: they don't */
    uint64_t measured_since_usec, work_then;
    uint64_t jobs_seen, paused_seen; /* sums over the samples since then */

    uint64_t round_since_usec;
    unsigned answers, throttled; /* in this round */
};

struct width_sample {
    uint64_t now_usec;
    uint64_t work;       /* bytes so far */
    unsigned jobs;       /* that run now */
    unsigned paused;     /* of these: they wait for their client, or for the rate limit */
    bool more_wanted;    /* others are waiting */
    uint64_t delay_usec; /* until a new connection moves bytes */
};

struct width width_initial(const struct transfer_settings *settings, unsigned processors);

/* To be called every few tens of milliseconds. */
void width_observe(struct width *width, const struct width_sample *sample);

/* To be called for each attempt that the server has answered. */
void width_count_answer(struct width *width, bool throttled);

/* To be called for each attempt that has sent no object, with the time that its last request has
 * waited for the answer. `of_object`: it has read one. */
void width_count_delay(struct width *width, uint64_t delay_usec, bool of_object);
