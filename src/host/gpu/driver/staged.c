/* SPDX-License-Identifier: Apache-2.0 */
/* The staged path. The checkpoint functions of the driver copy device memory into anonymous memory
 * of the process, and back. CRIU saves that memory, so this path has no files of its own. */
#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/proc/thread-id.h"
#include "data/copy/thread-pool.h"
#include "host/gpu/driver/device-path.h"
#include "host/gpu/driver/gpu-memory.h"
#include "host/gpu/driver/huge-pages.h"
#include "host/gpu/driver/mapped.h"
#include "host/gpu/driver/prefault.h"

static int staged_inspect(const struct cuda_driver *driver, pid_t pid, pid_t *ret_thread,
                          struct error *error)
{
    pid_t recorded;
    struct pid_levels levels;
    int r = cuda_get_restore_tid(driver, pid, &recorded, error);

    if (r < 0)
        return r;
    /* Drivers report the id that the thread has for the caller, or the one that it has in the pid
     * namespace of its process. */
    if (pid_levels_of(pid, recorded, &levels) == 0)
        *ret_thread = recorded;
    else if (thread_id_to_outer(pid, recorded, ret_thread) < 0) {
        (void)error_set(error, "cuda-no-state", 0,
                        "Could not find restore thread for process ID %d", (int)pid);
        return -ENODATA;
    }
    return 0;
}

/* Returns how much of the group's time is left. */
static unsigned remaining_msec(uint64_t deadline)
{
    uint64_t now = clock_now_usec();

    if (deadline == 0)
        return 0;
    /* The driver takes 0 for no limit. */
    return deadline > now + 1000 ? (unsigned)((deadline - now) / 1000) : 1;
}

static int staged_quiesce(const struct device_group *group, unsigned timeout_msec,
                          struct error *error)
{
    uint64_t deadline = timeout_msec ? clock_now_usec() + (uint64_t)timeout_msec * 1000 : 0;

    for (size_t i = 0; i < group->count; i++) {
        int r = cuda_lock(group->driver, group->processes[i].pid, remaining_msec(deadline), error);

        if (r == 0)
            continue;
        /* All or none: those before it continue. */
        while (i-- > 0) {
            if (cuda_unlock(group->driver, group->processes[i].pid, NULL) < 0)
                r = -EUCLEAN; /* still locked: the broker has to try again */
        }
        return r;
    }
    return 0;
}

/* Checkpoints or restores of all processes of a group. */
struct driver_calls {
    const struct device_group *group;
    bool *saved; /* for checkpoints: those that have succeeded; NULL: restores */
    const struct cuda_device_map *map;
    atomic_size_t next;
};

static int make_driver_calls(void *context, unsigned thread, const atomic_bool *stop,
                             struct error *error)
{
    struct driver_calls *calls = context;
    const struct device_group *group = calls->group;
    size_t i;
    int r = 0;

    (void)thread;
    while (r == 0 && !atomic_load(stop) && (i = atomic_fetch_add(&calls->next, 1)) < group->count) {
        pid_t pid = group->processes[i].pid;

        if (calls->saved) {
            struct prefault *prefault = prefault_start(pid);

            r = cuda_checkpoint(group->driver, pid, error);
            prefault_free(prefault);
            calls->saved[i] = r == 0;
        } else {
            r = cuda_restore(group->driver, pid, calls->map, error);
        }
    }
    return r;
}

/* The driver works in a thread of each process, and the caller only waits. But processes that need
 * their former room on the GPU again go one by one, or each would count the same free memory. */
static int run_driver_calls(struct driver_calls *calls, struct error *error)
{
    const struct device_group *group = calls->group;
    unsigned threads = (unsigned)group->count;

    for (size_t i = 0; threads > 1 && i < group->count; i++) {
        pid_t pid = group->processes[i].pid;

        if (process_is_in_cuda_job(pid) || (!calls->saved && cuda_memory_is_noted(pid)))
            threads = 1;
    }
    return parallel_run(threads, make_driver_calls, calls, error);
}

static int staged_save(const struct device_group *group, int sink, struct error *error)
{
    CLEANUP(huge_pages_end) struct huge_pages pages = huge_pages_begin(HUGE_PAGES_SETTING);
    CLEANUP(free_ptr) bool *saved = allocate((group->count + 1) * sizeof *saved);
    int r;

    /* The variable exists only for its cleanup function. */
    (void)pages;
    (void)sink;
    for (size_t i = 0; i < group->count; i++) {
        /* Other paths also use this function. Memory that has left a process on its path stays on
         * the GPU, and NVML may still count it. */
        if (device_path_at(group->processes[i].path) == &device_path_staged)
            cuda_memory_note(group->processes[i].pid);
    }
    r = run_driver_calls(&(struct driver_calls){.group = group, .saved = saved}, error);
    for (size_t i = group->count; r < 0 && i-- > 0;) {
        if (saved[i])
            (void)cuda_restore(group->driver, group->processes[i].pid, NULL, NULL);
    }
    return r;
}

/* The memory has gone with the process. */
static int staged_release(const struct device_group *group, struct error *error)
{
    (void)group;
    (void)error;
    return 0;
}

static int staged_load(const struct device_group *group, int source,
                       const struct cuda_device_map *map, struct error *error)
{
    int r = cuda_driver_initialize(group->driver, error); /* before there are threads */

    (void)source;
    return r < 0 ? r : run_driver_calls(&(struct driver_calls){.group = group, .map = map}, error);
}

/* Takes a step for each process, even if it fails for another. Returns the first error. */
static int for_each_process(const struct device_group *group,
                            int (*step)(struct cuda_driver *driver, pid_t pid, struct error *error),
                            struct error *error)
{
    int first = 0;

    for (size_t i = group->count; i-- > 0;) {
        struct error own = ERROR_INIT;
        int r = step(group->driver, group->processes[i].pid, &own);

        if (r < 0 && first == 0) {
            first = r;
            error_move(error, &own);
        }
        error_done(&own);
    }
    return first;
}

static int unlock_process(struct cuda_driver *driver, pid_t pid, struct error *error)
{
    return cuda_unlock(driver, pid, error);
}

static int staged_resume(const struct device_group *group, struct error *error)
{
    return for_each_process(group, unlock_process, error);
}

static int staged_abort(const struct device_group *group, struct error *error)
{
    return for_each_process(group, cuda_return_to_running, error);
}

const struct device_path_ops device_path_staged = {
    .name = "staged",
    .inspect = staged_inspect,
    .quiesce = staged_quiesce,
    .save = staged_save,
    .release = staged_release,
    .load = staged_load,
    .resume = staged_resume,
    .abort = staged_abort,
    .stages = true,
};
