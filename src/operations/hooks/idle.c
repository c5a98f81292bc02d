/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/idle.h"

#include <sys/param.h>

#include "base/basic/clock.h"
#include "base/basic/interrupt.h"

enum {
    /* All that an idle server loses. */
    FIRST_STEP_MSEC = 200,
    /* One that was seen to load may only wait for its next file or packet. */
    LATER_STEP_MSEC = 1000,
    BUSY_PERCENT = 10,
    /* Two ticks may be next to nothing, because user and system time are rounded separately. */
    BUSY_LEAST_MSEC = 30,
    /* A download into memory shows only as the growth of that. */
    BUSY_BYTES_PER_MSEC = 100,
};

bool idle_step_is_busy(const struct idle_step *step)
{
    /* On a full machine or a slow disk, a thread that works all the time gets little done. */
    return step->working_looks >= IDLE_LOOKS - 1 ||
           step->used.processor_msec >= MAX(step->msec * BUSY_PERCENT / 100, BUSY_LEAST_MSEC) ||
           step->used.bytes + step->used.memory >= step->msec * BUSY_BYTES_PER_MSEC;
}

static struct idle_step observe_step(pid_t root, unsigned msec)
{
    const uint64_t begun = clock_now_usec();
    const struct tree_usage before = tree_usage_read(root);
    struct idle_step step = {0};

    for (unsigned i = 0; i < IDLE_LOOKS && !interrupt_recorded(); i++) {
        clock_sleep_msec(msec / IDLE_LOOKS);
        step.working_looks += tree_has_working_thread(root);
    }
    step.used = tree_usage_difference(tree_usage_read(root), before);
    step.msec = (clock_now_usec() - begun) / 1000;
    return step;
}

int idle_await(pid_t root, unsigned seconds, struct reporter *reporter, struct error *error)
{
    const uint64_t begun = clock_now_usec();

    for (unsigned msec = FIRST_STEP_MSEC;; msec = LATER_STEP_MSEC) {
        const struct idle_step step = observe_step(root, msec);
        int r = interrupt_check(error);

        if (r < 0 || !idle_step_is_busy(&step))
            return r;
        if (clock_seconds_since(begun) >= seconds)
            break;
    }
    reporter_notef(reporter,
                   "The program was still busy %u s after its first answer, so each restore may "
                   "load again [source-not-ready]",
                   seconds);
    return 0;
}
