/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/gpu-worker.h"

#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "base/proc/maps.h"
#include "host/gpu/memory/unmovable.h"

bool capture_can_stage(pid_t pid, const struct gpumem_reply *reply)
{
    return reply->foreign == 0 && reply->unmovable == 0 && !gpumem_has_imported(pid);
}

/* Returns why the path "staged" would harm the processes, or NULL. The caller frees the text. */
static char *find_staging_obstacle(const struct capture_gpus *gpus)
{
    CLEANUP(free_ptr) char *needed_text = NULL, *available_text = NULL;
    uint64_t needed = 0, available = memory_available();

    for (size_t i = 0; i < gpus->group.count; i++) {
        pid_t pid = gpus->group.processes[i].pid;
        struct gpumem_reply reply;
        uint64_t left;

        if (!device_path_at(gpus->group.processes[i].path)->hands_over)
            continue;
        reply = shared_memory_of(pid);
        if (!capture_can_stage(pid, &reply))
            return text_format("process %d shares GPU memory, or was saved before", (int)pid);
        needed += reply.bytes;
        /* The copy is memory of the process. Beyond its limit, the kernel would kill it. */
        left = cgroup_memory_left(pid).hard;
        available = left < available ? left : available;
    }
    needed = gpus->memory > needed ? gpus->memory : needed;
    if (needed <= available)
        return NULL;
    needed_text = text_bytes(needed);
    available_text = text_bytes(available);
    return text_format("that needs %s of host memory, and the workload can get %s", needed_text,
                       available_text);
}

static void use_staged_path(struct capture_gpus *gpus)
{
    json_t *described = json_object_get(gpus->description, "processes");

    for (size_t i = 0; i < gpus->group.count; i++) {
        if (device_path_at(gpus->group.processes[i].path)->hands_over)
            gpus->group.processes[i].path = DEVICE_PATH_FALLBACK;
    }
    for (size_t i = 0; i < json_array_size(described); i++) {
        json_t *process = json_array_get(described, i);
        int path = device_path_find(json_member_text(process, "memory_path"), NULL);

        if (device_path_at((size_t)path)->hands_over)
            (void)json_object_set_new(process, "memory_path", json_string(device_path_staged.name));
    }
    gpus->without_worker = true;
}

int capture_await_gpu_worker(struct capture_gpus *gpus, struct device_save **save,
                             struct reporter *reporter, struct error *error)
{
    /* Not a driver that hangs, crashes or can't start: it would not return the memory either. */
    static const char *const only_of_worker[] = {"cuda-failed",       "cuda-gpu-busy",
                                                 "cuda-gpu-missing",  "cuda-out-of-memory",
                                                 "gpu-memory-worker", NULL};
    CLEANUP(error_done) struct error cause = ERROR_INIT;
    CLEANUP(free_ptr) char *obstacle = NULL;
    int r = device_save_await_ready(*save, &cause);

    if (r == 0 && device_save_check_gpus(*save, &cause) == 0)
        return 0;
    if (!error_is_one_of(&cause, only_of_worker)) {
        error_move(r < 0 ? error : NULL, &cause);
        return r;
    }
    obstacle = find_staging_obstacle(gpus);
    if (obstacle && r < 0)
        return error_set(error, cause.code, 0, "%s. The driver can't copy the memory instead: %s",
                         cause.message, obstacle);
    if (obstacle)
        return 0; /* perhaps that GPU has nothing to copy */
    device_save_free(STEAL_PTR(*save));
    use_staged_path(gpus);
    reporter_notef(reporter,
                   "the driver copies GPU memory through host memory, which takes longer: %s "
                   "[gpu-memory-staged]",
                   cause.message);
    return 0;
}
