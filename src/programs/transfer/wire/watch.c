/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/wire/watch.h"

#include <sys/param.h>

#include "base/basic/clock.h"

enum {
    LATE_FACTOR = 3,
    REUSE_USEC = 500, /* a connection that is ready so soon was open already */
};

/* A second upload repeats the whole object, so it begins later than a second download. */
static const struct {
    unsigned least_msec, first_msec; /* the second while there are no samples */
} late_limits[WAIT_KINDS] = {
    [WAIT_CONNECT] = {250, 500}, [WAIT_ANSWER] = {150, 400},   [WAIT_RECEIVE] = {250, 1000},
    [WAIT_SEND] = {1000, 2000},  [WAIT_STORED] = {1000, 2000},
};

/* Each tick of the scheduler asks for all kinds, so this sorts only the longest tenth. */
uint64_t paces_usual_usec(const struct paces *paces, enum wait_kind kind)
{
    const uint64_t recorded = paces->of[kind].count;
    const size_t count = MIN(recorded, PACE_SAMPLES);
    uint32_t longest[PACE_SAMPLES] = {0}; /* descending */
    size_t rank;

    if (count == 0)
        return 0;
    rank = count - 1 - (count - 1) * 9 / 10;
    for (size_t i = 0; i < count; i++) {
        const uint32_t usec = paces->of[kind].usec[i];
        size_t at = rank;

        if (usec <= longest[rank])
            continue;
        for (; at > 0 && longest[at - 1] < usec; at--)
            longest[at] = longest[at - 1];
        longest[at] = usec;
    }
    return longest[rank];
}

uint64_t paces_late_usec(const struct paces *paces, enum wait_kind kind)
{
    uint64_t late = LATE_FACTOR * paces_usual_usec(paces, kind);
    uint64_t least = late_limits[kind].least_msec * UINT64_C(1000);

    if (kind == WAIT_NONE)
        return UINT64_MAX;
    if (paces->of[kind].count == 0)
        return late_limits[kind].first_msec * UINT64_C(1000);
    return late > least ? late : least;
}

static void begin_wait(struct watch *watch, uint64_t now_usec)
{
    watch->since_usec = now_usec;
    watch->step_mark = watch->moved;
    watch->disturbed = false;
}

static void record_wait(struct watch *watch, uint64_t now_usec)
{
    int kind = watch->kind;
    uint64_t usec = now_usec - watch->since_usec, position;

    if (watch->disturbed || kind == WAIT_NONE || (kind == WAIT_CONNECT && usec < REUSE_USEC))
        return;
    position = watch->paces->of[kind].count++ % PACE_SAMPLES;
    watch->paces->of[kind].usec[position] = usec < UINT32_MAX ? (uint32_t)usec : UINT32_MAX;
}

void watch_reset(struct watch *watch)
{
    watch->moved = watch->sent = 0;
    watch->paused = false;
    watch_enter(watch, WAIT_NONE);
}

void watch_enter(struct watch *watch, enum wait_kind kind)
{
    uint64_t now = clock_now_usec();

    if (kind != WAIT_NONE && watch->kind != WAIT_SEND)
        record_wait(watch, now);
    begin_wait(watch, now);
    watch->kind = (int)kind;
    watch->alive_usec = now;
    watch->alive_mark = watch->moved;
}

void watch_add_bytes(struct watch *watch, uint64_t bytes)
{
    uint64_t moved = atomic_fetch_add(&watch->moved, bytes) + bytes, now;

    if (moved - watch->alive_mark < WATCH_ALIVE_BYTES)
        return;
    now = clock_now_usec();
    watch->alive_usec = now;
    watch->alive_mark = moved;
    if (moved - watch->step_mark < WATCH_STEP_BYTES)
        return;
    record_wait(watch, now);
    begin_wait(watch, now);
}

void watch_pause(struct watch *watch)
{
    watch->paused = true;
}

void watch_resume(struct watch *watch)
{
    uint64_t now = clock_now_usec();

    watch->since_usec = watch->alive_usec = now;
    watch->disturbed = true;
    watch->paused = false;
}

uint64_t watch_waited_usec(const struct watch *watch, uint64_t now_usec)
{
    return watch->paused ? 0 : usec_since(watch->since_usec, now_usec);
}

uint64_t watch_silent_usec(const struct watch *watch, uint64_t now_usec)
{
    return watch->paused ? 0 : usec_since(watch->alive_usec, now_usec);
}
