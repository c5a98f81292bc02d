/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/gpus.h"

#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/gpu-memory.h"
#include "host/gpu/driver/mapped.h"
#include "host/gpu/memory/paths.h"
#include "host/gpu/memory/unmovable.h"
#include "operations/capture/gpu-worker.h"

int capture_gpus_find(const struct capture_source *source, struct capture_gpus *gpus,
                      struct error *error)
{
    const struct process_tree *tree = &source->tree;
    CLEANUP(free_ptr) pid_t *pids = allocate((tree->count + 1) * sizeof *pids);

    for (size_t i = 0; i < tree->count; i++)
        pids[i] = tree->processes[i].pid;
    device_paths_use_all();
    return cuda_group_find(&gpus->group, pids, tree->count, error);
}

static bool has_minor(pid_t pid, int minor)
{
    int minors[CUDA_GPUS_MAX];
    int n = cuda_process_minors("/proc", pid, minors, CUDA_GPUS_MAX);

    for (int i = 0; i < n; i++) {
        if (minors[i] == minor)
            return true;
    }
    return false;
}

/* Bytes of memory that the processes have on a GPU, as far as the driver reports it. */
static uint64_t memory_on_gpu(const struct cuda_group *group, const struct cuda_devices *devices,
                              size_t gpu)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < group->count; i++)
        bytes += cuda_memory_of(devices, group->processes[i].pid, gpu);
    return bytes;
}

/* Returns whether one of the processes has the device of the GPU open, or memory on it. */
static bool gpu_is_used(const struct cuda_group *group, const struct cuda_devices *devices,
                        size_t gpu)
{
    for (size_t i = 0; i < group->count; i++) {
        if (has_minor(group->processes[i].pid, devices->gpus[gpu].minor))
            return true;
    }
    return memory_on_gpu(group, devices, gpu) > 0;
}

static json_t *describe_devices(const struct cuda_group *group, const struct cuda_devices *devices)
{
    json_t *list = json_array();

    for (size_t i = 0; i < devices->count; i++) {
        const struct cuda_gpu *gpu = &devices->gpus[i];

        (void)json_array_append_new(list, json_build("{ss ss sI sb}", "uuid", gpu->uuid, "name",
                                                     gpu->name, "memory", (json_int_t)gpu->memory,
                                                     "used", (int)gpu_is_used(group, devices, i)));
    }
    return list;
}

/* Returns [{"gpu": UUID, "bytes": N}]. A restore checks that the memory fits. */
static json_t *describe_memory(const struct cuda_devices *devices, pid_t pid)
{
    json_t *list = json_array();

    for (size_t i = 0; i < devices->count; i++) {
        uint64_t bytes = cuda_memory_of(devices, pid, i);

        if (bytes > 0)
            (void)json_array_append_new(list, json_build("{ss sI}", "gpu", devices->gpus[i].uuid,
                                                         "bytes", (json_int_t)bytes));
    }
    return list;
}

static json_t *describe_cuda_processes(const struct cuda_group *group,
                                       const struct cuda_devices *devices,
                                       const struct capture_source *source)
{
    json_t *list = json_array();

    for (size_t i = 0; i < group->count; i++) {
        const struct cuda_process *member = &group->processes[i];
        const struct process *process = process_tree_find(&source->tree, member->pid);

        if (process)
            (void)json_array_append_new(
                list,
                json_build("{si ss so}", "pid", (int)capture_source_inner_pid(source, process),
                           "memory_path", device_path_at(member->path)->name, "device_memory",
                           describe_memory(devices, member->pid)));
    }
    return list;
}

/* Sets what preflight needs to know about GPUs. */
static void fill_preflight_request(const struct cuda_group *group,
                                   const struct cuda_devices *devices,
                                   struct preflight_request *preflight)
{
    for (size_t gpu = 0; gpu < devices->count; gpu++) {
        preflight->device_memory += memory_on_gpu(group, devices, gpu);
        preflight->mig |= devices->gpus[gpu].mig == 1 && gpu_is_used(group, devices, gpu);
    }
    for (size_t i = 0; i < devices->use_count; i++)
        preflight->mps |= devices->uses[i].mps && cuda_group_contains(group, devices->uses[i].pid);
    for (size_t i = 0; i < group->count; i++) {
        const struct device_path_ops *path = device_path_at(group->processes[i].path);

        preflight->device_memory_staged |= path->stages;
        preflight->device_memory_stored |= path->saves_to_sink;
    }
}

/* A process opens the devices of all GPUs that it can see, so only its memory shows which ones it
 * uses. Open devices count only if the driver reports no memory at all. */
static void record_gpus_with_memory(struct capture_gpus *gpus, const struct cuda_devices *devices)
{
    bool known = false;

    for (size_t i = 0; i < devices->count; i++)
        known = known || memory_on_gpu(&gpus->group, devices, i) > 0;
    gpus->uuid_count = 0;
    for (size_t i = 0; i < devices->count; i++) {
        uint64_t used = memory_on_gpu(&gpus->group, devices, i);

        if ((known ? used > 0 : gpu_is_used(&gpus->group, devices, i)) &&
            cuda_uuid_parse(devices->gpus[i].uuid, &gpus->uuids[gpus->uuid_count], NULL) == 0)
            gpus->used[gpus->uuid_count++] = used;
    }
}

int capture_gpus_describe(struct capture_gpus *gpus, const struct capture_source *source,
                          struct preflight_request *preflight, struct error *error)
{
    CLEANUP(free_ptr) struct cuda_devices *devices = NULL;
    int r;

    preflight->cuda = &gpus->group;
    if (gpus->group.count == 0)
        return 0;
    devices = allocate(sizeof *devices);
    r = cuda_devices_probe(devices, error);
    if (r < 0)
        return r;
    gpus->description = json_build("{ss so so}", "driver", devices->driver_version, "gpus",
                                   describe_devices(&gpus->group, devices), "processes",
                                   describe_cuda_processes(&gpus->group, devices, source));
    fill_preflight_request(&gpus->group, devices, preflight);
    preflight->driver_version = json_string_value(json_object_get(gpus->description, "driver"));
    record_gpus_with_memory(gpus, devices);
    gpus->memory = preflight->device_memory;
    return 0;
}

int capture_gpus_measure(pid_t root, json_t **ret_memory, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    CLEANUP(free_ptr) struct cuda_devices *devices = allocate(sizeof *devices);
    bool has_cuda = false;
    int r = process_tree_read(root, &tree, error);

    for (size_t i = 0; r == 0 && i < tree.count && !has_cuda; i++)
        has_cuda = process_maps_libcuda(tree.processes[i].pid);
    if (has_cuda)
        r = cuda_devices_probe(devices, error);
    if (r < 0)
        return r;
    *ret_memory = json_object();
    for (size_t gpu = 0; gpu < devices->count; gpu++) {
        uint64_t bytes = 0;

        for (size_t i = 0; i < tree.count; i++)
            bytes += cuda_memory_of(devices, tree.processes[i].pid, gpu);
        if (bytes > 0)
            (void)json_object_set_new(*ret_memory, devices->gpus[gpu].uuid,
                                      json_integer((json_int_t)bytes));
    }
    return 0;
}

void capture_gpus_add_awake_memory(const struct capture_gpus *gpus, const json_t *memory)
{
    json_t *gpu;
    size_t i;

    json_array_foreach(json_object_get(gpus->description, "gpus"), i, gpu)
    {
        json_t *bytes = json_object_get(memory, json_member_text(gpu, "uuid"));

        if (bytes)
            (void)json_object_set(gpu, "awake_memory", bytes);
    }
}

/* A process that is still starting has no device memory yet, and so gets the path "staged". If it
 * gets some before its GPU is locked, perhaps from another process, the driver would save that
 * memory but could not restore it. */
int capture_gpus_check_paths(const struct capture_gpus *gpus, struct error *error)
{
    for (size_t i = 0; i < gpus->group.count; i++) {
        const struct cuda_process *process = &gpus->group.processes[i];
        struct gpumem_reply reply = {.objects = 0};

        if (device_path_at(process->path)->stages)
            reply = shared_memory_of(process->pid);
        if ((reply.objects > 0 || reply.unmovable) &&
            !(gpus->without_worker && capture_can_stage(process->pid, &reply)))
            return error_set(error, "gpu-memory-changed", 0,
                             "Process %d has allocated its first GPU memory meanwhile",
                             (int)process->pid);
    }
    return 0;
}

char *capture_gpus_list(const struct capture_gpus *gpus, const struct capture_source *source)
{
    char *list = text_copy("");

    for (size_t i = 0; i < gpus->group.count; i++) {
        const struct process *process =
            process_tree_find(&source->tree, gpus->group.processes[i].pid);
        char *longer;

        if (!process)
            continue;
        longer = text_format("%s%s%d", list, *list ? "," : "",
                             (int)capture_source_inner_pid(source, process));
        free(list);
        list = longer;
    }
    return list;
}

int capture_gpus_finish(struct capture_gpus *gpus, int result, struct error *error)
{
    CLEANUP(error_done) struct error cause = ERROR_INIT;
    int r;

    if (!gpus->group.broker)
        return result;
    /* CRIU only reports that its plugin failed. The broker knows why, unless CRIU was ended before
     * it had finished: then the first error has the reason. */
    r = cuda_group_plugin_result(&gpus->group, &gpus->seconds, &cause);
    if (r == 0 ||
        (result < 0 && (error_is(error, "injected") || error_is(&cause, "cuda-plugin-lost"))))
        return result;
    error_done(error);
    error_move(error, &cause);
    return r;
}

void capture_gpus_done(struct capture_gpus *gpus)
{
    cuda_group_done(&gpus->group);
    json_decref(gpus->description);
    *gpus = (struct capture_gpus){0};
}
