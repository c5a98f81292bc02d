/* SPDX-License-Identifier: Apache-2.0 */
#include "criu/images/timers.h"

#include <signal.h>
#include <time.h>

/* A negative clock id has the complement of a task's id above three bits of flags. The task 0 is
 * the caller (include/linux/posix-timers_types.h). */
enum { CLOCK_FLAG_BITS = 3, CLOCK_FLAGS = 7, CLOCK_OF_THREAD = 4 };

static bool has_thread(const Criu__ProcessEntry *process, uint32_t thread)
{
    for (size_t i = 0; i < process->n_threads; i++) {
        if (process->threads[i] == thread)
            return true;
    }
    return false;
}

static bool fix_posix_timer(const Criu__ProcessEntry *process, Criu__PosixTimer *timer)
{
    bool measures_thread = (int32_t)timer->clock < 0 && timer->clock & CLOCK_OF_THREAD;
    bool signals_thread = timer->notification & SIGEV_THREAD_ID;
    uint32_t measured = measures_thread ? ~timer->clock >> CLOCK_FLAG_BITS : 0;

    /* A timer outlives its thread, and signals nobody from then on. The kernel would refuse to
     * create it for that thread again. */
    if ((measured && !has_thread(process, measured)) ||
        (signals_thread && !has_thread(process, (uint32_t)timer->thread))) {
        timer->notification = SIGEV_NONE;
        timer->clock = measures_thread ? CLOCK_MONOTONIC : timer->clock;
        return true;
    }
    if (!measures_thread || measured || !signals_thread)
        return false;
    /* The kernel does not show which thread has asked for its own clock. Profilers signal that
     * one. */
    timer->clock = ~(uint32_t)timer->thread << CLOCK_FLAG_BITS | (timer->clock & CLOCK_FLAGS);
    return true;
}

bool image_fix_posix_timers(const Criu__ProcessEntry *process, Criu__Core *core)
{
    const Criu__TaskTimers *timers = core->task ? core->task->timers : NULL;
    bool changed = false;

    for (size_t i = 0; timers && i < timers->n_posix; i++)
        changed |= fix_posix_timer(process, timers->posix[i]);
    return changed;
}
