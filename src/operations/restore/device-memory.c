/* SPDX-License-Identifier: Apache-2.0 */
/* Brings device memory back that was copied beside CUDA's checkpoint. */
#include <errno.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/text.h"
#include "base/proc/tree.h"
#include "host/gpu/memory/direct.h"
#include "operations/restore/steps.h"

static int read_targets(const struct restore *restore, struct restore_device_memory *memory,
                        struct error *error)
{
    size_t count = restore->saved->cuda.process_count;
    int r = 0;

    memory->targets = allocate((count + 1) * sizeof *memory->targets);
    memory->pids = allocate((count + 1) * sizeof *memory->pids);
    for (size_t i = 0; r == 0 && i < count; i++) {
        const struct saved_cuda_process *process = &restore->saved->cuda.processes[i];
        struct device_target *target = &memory->targets[memory->count];

        if (!device_path_at(restore->gpus.group.processes[i].path)->hands_over)
            continue;
        target->inner = (pid_t)process->pid;
        r = device_objects_from_json(process->objects, &target->objects, error);
        memory->count += r == 0;
    }
    return r;
}

int restore_device_memory_start(struct restore *restore, struct error *error)
{
    CLEANUP(cuda_device_map_done) struct cuda_device_map map = CUDA_DEVICE_MAP_INIT;
    struct restore_device_memory *memory = &restore->device_memory;
    int r = read_targets(restore, memory, error);

    if (r < 0 || memory->count == 0)
        return r;
    r = cuda_device_map_parse(restore->gpus.device_map, &map, error);
    return r < 0 ? r
                 : device_load_start(restore->snapshot, memory->targets, memory->count, &map,
                                     &memory->load, error);
}

int restore_device_memory_find(struct restore *restore, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    struct restore_device_memory *memory = &restore->device_memory;
    int r = memory->load ? restore_read_tree(restore, &tree, error) : 0;

    for (size_t i = 0; r == 0 && i < memory->count; i++) {
        for (size_t k = 0; k < tree.count; k++) {
            const struct process *process = &tree.processes[k];

            if (restore_saved_pid(restore, process) == memory->targets[i].inner)
                memory->pids[i] = process->pid;
        }
        if (memory->pids[i] == 0)
            r = error_set(error, "process-gone", ESRCH,
                          "Can't find restored process %d, which has device memory",
                          (int)memory->targets[i].inner);
    }
    return r;
}

/* Each process gets a descriptor for new memory with its contents, and maps it at the old
 * addresses. */
int restore_device_memory_return(struct restore *restore, struct error *error)
{
    struct restore_device_memory *memory = &restore->device_memory;
    const struct progress progress = phases_progress(restore->options->reporter);
    CLEANUP(free_ptr) int *vaults = allocate((memory->count + 1) * sizeof *vaults);
    int r;

    if (!memory->load)
        return 0;
    phases_next(&restore->phases, "device memory");
    r = device_load_take(memory->load, &progress, vaults, error);
    if (r < 0)
        return r;
    r = fault_point("restore-device-memory", error);
    /* The loop continues after a failure, because an open vault keeps its memory allocated. */
    for (size_t i = 0; i < memory->count; i++) {
        if (r == 0)
            r = direct_give_memory(memory->pids[i], vaults[i], error);
        close_fd(&vaults[i]);
    }
    return r;
}

void restore_device_memory_done(struct restore_device_memory *memory)
{
    device_load_free(memory->load);
    for (size_t i = 0; i < memory->count; i++)
        device_objects_done(&memory->targets[i].objects);
    free(memory->targets);
    free(memory->pids);
    *memory = (struct restore_device_memory){.count = 0};
}
