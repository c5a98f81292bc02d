/* SPDX-License-Identifier: Apache-2.0 */
/* Compares what a snapshot needs of GPUs with this machine. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "host/gpu/driver/device-map.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/gpu-memory.h"
#include "host/gpu/memory/paths.h"
#include "operations/restore/steps.h"

int restore_read_gpus(struct restore *restore, struct error *error)
{
    const struct saved_cuda *cuda = &restore->saved->cuda;
    int r = 0;

    device_paths_use_all();
    for (size_t i = 0; r == 0 && i < cuda->process_count; i++)
        r = cuda_group_add(&restore->gpus.group, (pid_t)cuda->processes[i].pid,
                           cuda->processes[i].memory_path, error);
    return r;
}

bool restore_gpus_open_shards(const struct manifest *manifest)
{
    const struct saved_cuda *cuda = &manifest->saved.cuda;

    device_paths_use_all();
    for (size_t i = 0; i < cuda->process_count; i++) {
        const char *name = cuda->processes[i].memory_path;
        int path = name ? device_path_find(name, NULL) : -ENOENT;

        if (path >= 0 && device_path_at((size_t)path)->saves_to_sink)
            return true;
    }
    return false;
}

static size_t read_recorded_gpus(const struct saved_cuda *cuda,
                                 struct cuda_gpu gpus[static CUDA_GPUS_MAX])
{
    size_t count = 0;

    for (size_t i = 0; i < cuda->gpu_count && count < CUDA_GPUS_MAX; i++) {
        const struct saved_gpu *gpu = &cuda->gpus[i];

        if (!gpu->used || !gpu->uuid || !gpu->name)
            continue;
        gpus[count] = (struct cuda_gpu){.memory = gpu->memory};
        (void)snprintf(gpus[count].uuid, sizeof gpus[count].uuid, "%s", gpu->uuid);
        (void)snprintf(gpus[count].name, sizeof gpus[count].name, "%s", gpu->name);
        count++;
    }
    return count;
}

static uint64_t find_awake_memory(const struct saved_cuda *cuda, const char *uuid)
{
    for (size_t i = 0; i < cuda->gpu_count; i++) {
        if (text_equal(cuda->gpus[i].uuid, uuid))
            return cuda->gpus[i].awake_memory;
    }
    return 0;
}

/* Reads how much memory the processes need on each GPU, also after the hook `wake`. Empty for old
 * snapshots, which don't record it. */
static size_t read_memory_needs(const struct saved_cuda *cuda,
                                struct cuda_memory_need needs[static CUDA_GPUS_MAX])
{
    size_t count = 0;

    for (size_t i = 0; i < cuda->process_count; i++) {
        const json_t *list = cuda->processes[i].memory;

        for (size_t k = 0; k < json_array_size(list); k++) {
            const json_t *entry = json_array_get(list, k);
            const char *uuid = json_string_value(json_object_get(entry, "gpu"));
            json_int_t bytes = json_integer_value(json_object_get(entry, "bytes"));
            size_t at = 0;

            while (at < count && !text_equal(needs[at].uuid, uuid))
                at++;
            if (!uuid || bytes <= 0 || at == CUDA_GPUS_MAX)
                continue;
            if (at == count)
                (void)snprintf(needs[count++].uuid, sizeof needs[at].uuid, "%s", uuid);
            needs[at].bytes += (uint64_t)bytes;
        }
    }
    for (size_t i = 0; i < count; i++)
        needs[i].bytes = MAX(needs[i].bytes, find_awake_memory(cuda, needs[i].uuid));
    return count;
}

/* Returns a device map in which each GPU of the workload is replaced by the one with its index.
 * NULL if that moves none, or if the machine has too few. */
static char *map_gpus_by_index(const struct saved_cuda *cuda, const struct cuda_devices *present)
{
    CLEANUP(buffer_done) struct buffer map = BUFFER_INIT(2 * CUDA_GPUS_MAX * CUDA_UUID_TEXT_SIZE);
    bool moves = false;

    for (size_t i = 0; i < cuda->gpu_count; i++) {
        const struct saved_gpu *gpu = &cuda->gpus[i];

        if (!gpu->used || !gpu->uuid)
            continue;
        if (i >= present->count)
            return NULL;
        moves = moves || strcasecmp(gpu->uuid, present->gpus[i].uuid) != 0;
        (void)buffer_printf(&map, "%s%s=%s", map.length ? "," : "", gpu->uuid,
                            present->gpus[i].uuid);
    }
    return moves ? text_copy(map.data) : NULL;
}

static int choose_device_map(const struct saved_cuda *cuda, const char *wanted, bool by_index,
                             const struct cuda_devices *present, struct cuda_device_map *ret_map,
                             struct error *error)
{
    CLEANUP(free_ptr) struct cuda_gpu *recorded = allocate(CUDA_GPUS_MAX * sizeof *recorded);
    CLEANUP(free_ptr) char *indexed = by_index ? map_gpus_by_index(cuda, present) : NULL;
    size_t count = read_recorded_gpus(cuda, recorded);
    int r;

    if (!wanted && !by_index)
        return cuda_device_map_automatic(recorded, count, present->gpus, present->count, ret_map,
                                         error);
    r = cuda_device_map_parse(wanted ? wanted : indexed, ret_map, error);
    if (r < 0)
        return r;
    return cuda_device_map_check(ret_map, recorded, count, present->gpus, present->count, error);
}

/* The index of the GPU that replaces a recorded one; -1: unknown. */
static int find_replacement(const json_t *gpus, const json_t *number,
                            const struct cuda_device_map *map, const struct cuda_devices *present)
{
    const char *recorded =
        json_string_value(json_array_get(gpus, (size_t)json_integer_value(number)));
    char text[CUDA_UUID_TEXT_SIZE];
    struct stasis_cu_uuid uuid;

    if (!recorded || cuda_uuid_parse(recorded, &uuid, NULL) < 0)
        return -1;
    cuda_uuid_format(cuda_device_map_target(map, &uuid), text);
    for (size_t i = 0; i < present->count; i++) {
        if (strcasecmp(present->gpus[i].uuid, text) == 0)
            return (int)i;
    }
    return -1;
}

/* Where GPUs have accessed memory of others, their replacements have to be able to. */
static int check_peer_access(const struct saved_cuda *cuda, const struct cuda_device_map *map,
                             const struct cuda_devices *present, struct error *error)
{
    for (size_t i = 0; i < cuda->process_count; i++) {
        const json_t *objects = cuda->processes[i].objects;
        const json_t *gpus = json_object_get(objects, "gpus");
        const json_t *access = json_object_get(objects, "access");

        for (size_t k = 0; k < json_array_size(access); k++) {
            const json_t *pair = json_array_get(access, k);
            int reader = find_replacement(gpus, json_array_get(pair, 0), map, present);
            int gpu = find_replacement(gpus, json_array_get(pair, 1), map, present);

            if (reader >= 0 && gpu >= 0 && (present->gpus[reader].unreachable >> gpu & 1))
                return error_set(error, "cuda-gpu-peers", ENODEV,
                                 "The workload needs GPUs that access each other's memory, and %s "
                                 "can't access that of %s",
                                 present->gpus[reader].uuid, present->gpus[gpu].uuid);
        }
    }
    return 0;
}

int restore_refuse_driver(const char *saved, const char *present, struct error *error)
{
    return error_set(error, "driver-differs", 0,
                     "The snapshot was taken with the NVIDIA driver %s, but the target has %s",
                     saved, present);
}

/* Without NVIDIA's management library, a version is empty. */
static int compare_driver(const struct saved_cuda *cuda, const struct cuda_devices *present,
                          struct error *error)
{
    const char *saved = cuda->driver;

    if (!*saved || !*present->driver_version || text_equal(saved, present->driver_version))
        return 0;
    return restore_refuse_driver(saved, present->driver_version, error);
}

/* Chooses GPUs and checks their free memory. Returns -ENOSPC if a GPU has too little. */
static int choose_fitting_gpus(const struct saved_cuda *cuda, const char *wanted,
                               const struct restore_gpu_limits *limits,
                               struct cuda_device_map *ret_map, struct error *error)
{
    CLEANUP(free_ptr)
    struct cuda_memory_need *needs = allocate(CUDA_GPUS_MAX * sizeof *needs);
    CLEANUP(free_ptr) struct cuda_devices *present = allocate(sizeof *present);
    int r = cuda_devices_probe(present, error);

    if (r == 0 && limits->same_driver)
        r = compare_driver(cuda, present, error);
    if (r == 0 && limits->devices >= 0)
        cuda_devices_limit(present, limits->devices, limits->visible);
    if (r == 0)
        r = choose_device_map(cuda, wanted, limits->by_index, present, ret_map, error);
    if (r == 0)
        r = check_peer_access(cuda, ret_map, present, error);
    return r < 0
               ? r
               : cuda_memory_check(needs, read_memory_needs(cuda, needs), ret_map, present, error);
}

int restore_choose_gpus(const struct saved_cuda *cuda, const char *wanted,
                        const struct restore_gpu_limits *limits, char **ret_device_map,
                        struct error *error)
{
    uint64_t begun = clock_now_usec();

    for (;;) {
        CLEANUP(cuda_device_map_done) struct cuda_device_map map = CUDA_DEVICE_MAP_INIT;
        CLEANUP(error_done) struct error problem = ERROR_INIT;
        int r = choose_fitting_gpus(cuda, wanted, limits, &map, &problem);

        if (r == 0)
            *ret_device_map = map.count > 0 ? cuda_device_map_format(&map) : NULL;
        /* The driver frees the memory of a process only some time after its end. So a shortage is
         * an error only if it lasts. */
        if (r != -ENOSPC || clock_seconds_since(begun) > CUDA_MEMORY_TIMEOUT_SECONDS) {
            error_move(error, &problem);
            return r;
        }
        clock_sleep_msec(CUDA_MEMORY_POLL_MSEC);
    }
}

int restore_check_gpus(struct restore *restore, const struct restore_gpu_limits *limits,
                       struct error *error)
{
    if (restore->gpus.group.count == 0 || restore->options->without_gpus)
        return 0;
    return restore_choose_gpus(&restore->saved->cuda, restore->options->device_map, limits,
                               &restore->gpus.device_map, error);
}
