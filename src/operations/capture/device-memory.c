/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/device-memory.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/text.h"
#include "data/format/manifest.h"
#include "host/gpu/memory/direct.h"
#include "host/gpu/memory/storage-copy.h"
#include "operations/capture/gpu-worker.h"
#include "operations/capture/steps.h"

/* Counts the processes whose GPU workers write shards themselves. */
static size_t count_stored(const struct cuda_group *group)
{
    size_t count = 0;

    for (size_t i = 0; i < group->count; i++)
        count += device_path_at(group->processes[i].path)->saves_to_sink;
    return count;
}

static int check_stored(const struct cuda_group *group, struct error *error)
{
    size_t count = count_stored(group);
    /* A snapshot has a limit for shards. */
    size_t shards = count * STORED_SHARDS + copy_threads(0) + device_save_threads();

    return count == 0 || shards <= MANIFEST_SHARDS_MAXIMUM
               ? 0
               : error_set(error, "gpu-memory-failed", E2BIG,
                           "%zu processes have device memory, which is too many", count);
}

/* A buffer larger than the source's memory on a GPU would have no use. */
static uint64_t *choose_buffer_sizes(const struct capture *capture)
{
    const struct capture_gpus *gpus = &capture->gpus;
    uint64_t limit = capture->request->gpu_buffer, *sizes;

    if (limit == 0)
        return NULL;
    sizes = allocate((gpus->uuid_count + 1) * sizeof *sizes);
    for (size_t i = 0; i < gpus->uuid_count; i++)
        sizes[i] = gpus->used[i] > 0 && gpus->used[i] < limit ? gpus->used[i] : limit;
    return sizes;
}

int capture_device_memory_prepare(struct capture *capture, struct error *error)
{
    struct capture_device_memory *memory = &capture->device_memory;
    size_t count = 0;
    CLEANUP(free_ptr) uint64_t *buffer_sizes = choose_buffer_sizes(capture);
    const struct device_save_options options = {.gpus = capture->gpus.uuids,
                                                .gpu_count = capture->gpus.uuid_count,
                                                .buffer_sizes = buffer_sizes,
                                                .timeout_seconds =
                                                    capture_timeout(capture->request)};
    struct bulk_writer *bulk;
    int r = check_stored(&capture->gpus.group, error);

    for (size_t i = 0; i < capture->gpus.group.count; i++)
        count += device_path_at(capture->gpus.group.processes[i].path)->hands_over;
    if (capture->request->gpu_buffer > 0 && (count == 0 || capture->gpus.uuid_count == 0))
        reporter_note(capture->request->reporter,
                      "the buffer on the GPU is not used [gpu-buffer-unused]");
    if (r < 0 || count == 0)
        return r;
    memory->sources = allocate(count * sizeof *memory->sources);
    memory->pids = allocate(count * sizeof *memory->pids);
    r = snapshot_writer_begin_bulk(capture->snapshot.writer, &bulk, error);
    if (r < 0)
        return r;
    /* Creating a CUDA context takes long, so the process that copies starts before anything is
     * stopped. */
    r = device_save_prepare(bulk, &options, &memory->save, error);
    return r < 0 ? r
                 : capture_await_gpu_worker(&capture->gpus, &memory->save,
                                            capture->request->reporter, error);
}

/* Each locked process has handed over a descriptor for its device memory (a vault). */
int capture_device_memory_start(struct capture *capture, struct error *error)
{
    struct capture_device_memory *memory = &capture->device_memory;
    struct cuda_group *group = &capture->gpus.group;
    int r = 0;

    if (!memory->save)
        return 0;
    for (size_t i = 0; r == 0 && i < group->count; i++) {
        const struct process *process =
            process_tree_find(&capture->source.tree, group->processes[i].pid);
        struct device_source *source = &memory->sources[memory->count];

        if (!device_path_at(group->processes[i].path)->hands_over || !process)
            continue;
        source->inner = capture_source_inner_pid(&capture->source, process);
        memory->pids[memory->count] = process->pid;
        /* The capture keeps its own descriptor of the vault, so the memory survives if another
         * process that has one is killed. */
        r = cuda_group_get_memory_fd(group, i, &source->vault, error);
        memory->count += r == 0;
    }
    if (r == 0)
        r = device_save_begin(memory->save, memory->sources, memory->count, error);
    return r < 0 ? r : fault_point("capture-device-memory", error);
}

/* Adds the files that GPU workers have written themselves to the bulk data, after everything
 * else. */
static int finish_stored(struct capture *capture, struct error *error)
{
    size_t count = count_stored(&capture->gpus.group);
    struct bulk_writer *bulk;
    int r = count == 0 ? 0 : snapshot_writer_begin_bulk(capture->snapshot.writer, &bulk, error);

    if (r < 0 || count == 0)
        return r;
    r = stored_adopt(snapshot_writer_directory(capture->snapshot.writer), count, bulk, error);
    return r < 0 ? r : fault_point("capture-device-memory-stored", error);
}

int capture_device_memory_await_read(struct capture *capture, struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    int r;

    if (!capture->device_memory.save)
        return 0;
    phases_next(&capture->phases, "read device memory");
    r = device_save_await_read(capture->device_memory.save, &progress, error);
    return r < 0 ? r : fault_point("capture-device-memory-read", error);
}

static int finish_direct(struct capture *capture, struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    int r;

    if (!capture->device_memory.save)
        return 0;
    phases_next(&capture->phases, "device memory");
    r = device_save_finish(capture->device_memory.save, &progress, error);
    device_save_report_zeros(capture->device_memory.save, capture->request->reporter);
    if (r == 0 && device_save_unmatched(capture->device_memory.save) > 0)
        reporter_note(capture->request->reporter,
                      "processes outside the snapshot use some of the same GPU memory; restored "
                      "processes get a copy of it [gpu-memory-copied]");
    return r < 0 ? r : fault_point("capture-device-memory-saved", error);
}

int capture_device_memory_finish(struct capture *capture, struct error *error)
{
    int r = finish_direct(capture, error);

    return r < 0 ? r : finish_stored(capture, error);
}

static void close_vaults(struct capture_device_memory *memory)
{
    for (size_t i = 0; i < memory->count; i++)
        close_fd(&memory->sources[i].vault);
}

int capture_device_memory_return(struct capture *capture, struct error *error)
{
    int r = capture->device_memory.save ? cuda_group_abort(&capture->gpus.group, error) : 0;

    /* An open vault keeps its device memory allocated, even after the workload has freed it. So the
     * vaults are closed as soon as the workload has its memory back. */
    if (r == 0)
        close_vaults(&capture->device_memory);
    return r;
}

void capture_device_memory_recover(const struct capture *capture)
{
    const struct capture_device_memory *memory = &capture->device_memory;

    for (size_t i = 0; i < memory->count; i++)
        direct_recover_memory(memory->pids[i], memory->sources[i].vault);
}

void capture_device_memory_done(struct capture_device_memory *memory)
{
    device_save_free(memory->save);
    close_vaults(memory);
    free(memory->sources);
    free(memory->pids);
    *memory = (struct capture_device_memory){.count = 0};
}
