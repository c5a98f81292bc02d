/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/timers.h"

#include <fcntl.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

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

static bool is_saved_task(int directory, uint32_t task)
{
    CLEANUP(free_ptr) char *name = text_format("core-%u.img", task);

    return faccessat(directory, name, F_OK, 0) == 0;
}

static bool fix_posix_timer(int directory, const Criu__ProcessEntry *process,
                            Criu__PosixTimer *timer)
{
    bool measures_task = (int32_t)timer->clock < 0;
    bool measures_thread = measures_task && timer->clock & CLOCK_OF_THREAD;
    bool signals_thread = timer->notification & SIGEV_THREAD_ID;
    uint32_t measured = measures_task ? ~timer->clock >> CLOCK_FLAG_BITS : 0;

    /* A timer outlives its thread or process, and signals nobody from then on. The kernel would
     * refuse to create it for that one again. */
    if ((measured && !is_saved_task(directory, measured)) ||
        (signals_thread && !has_thread(process, (uint32_t)timer->thread))) {
        timer->notification = SIGEV_NONE;
        timer->clock = measures_task ? CLOCK_MONOTONIC : timer->clock;
        return true;
    }
    if (!measures_thread || measured || !signals_thread)
        return false;
    /* The kernel does not show which thread has asked for its own clock. Profilers signal that
     * one. */
    timer->clock = ~(uint32_t)timer->thread << CLOCK_FLAG_BITS | (timer->clock & CLOCK_FLAGS);
    return true;
}

bool image_fix_posix_timers(int directory, const Criu__ProcessEntry *process, Criu__Core *core)
{
    const Criu__TaskTimers *timers = core->task ? core->task->timers : NULL;
    bool changed = false;

    for (size_t i = 0; timers && i < timers->n_posix; i++)
        changed |= fix_posix_timer(directory, process, timers->posix[i]);
    return changed;
}
