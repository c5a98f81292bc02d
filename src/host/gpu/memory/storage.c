/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/storage.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/thread-id.h"
#include "host/gpu/driver/gpu-memory.h"
#include "host/gpu/memory/storage-copy.h"

/* A process whose memory is in this leaf, or was saved by it. */
struct stored_process {
    struct stored_process *next;
    pid_t pid, inner;
    /* The operation that the driver waits for, with the memory mapped here; NULL: none. */
    struct stasis_cu_checkpoint_storage *open;
    bool returning; /* `open` is a restore: the memory is copied to it */
    /* The saved bytes: in a snapshot, or in host memory. */
    struct bulk *bulk;
    struct device_objects objects;
    struct kept_memory kept;
};

static struct stored_process *processes;
static struct mapping_gpus gpus;

/* --- the list --- */

static struct stored_process *process_find(pid_t pid)
{
    struct stored_process *process = processes;

    while (process && process->pid != pid)
        process = process->next;
    return process;
}

static void process_forget(pid_t pid)
{
    struct stored_process **link = &processes, *process;

    while (*link && (*link)->pid != pid)
        link = &(*link)->next;
    process = *link;
    if (!process)
        return;
    *link = process->next;
    bulk_free(process->bulk);
    device_objects_done(&process->objects);
    kept_memory_done(&process->kept);
    free(process);
}

/* Adds a process. CRIU's images identify it by its id in the innermost pid namespace. */
static int process_add(pid_t pid, struct stored_process **ret_process, struct error *error)
{
    struct stored_process *process;
    struct pid_levels levels;
    int r = pid_levels_of(pid, 0, &levels);

    if (r < 0)
        return error_set(error, "process-gone", r, "Can't read the ids of process %d", (int)pid);
    process_forget(pid);
    process = allocate(sizeof *process);
    *process = (struct stored_process){
        .next = processes, .pid = pid, .inner = levels.ids[levels.count - 1]};
    processes = process;
    *ret_process = process;
    return 0;
}

/* Adds a process that another leaf or program has saved. -ENOENT without a message: there is no
 * saved memory. */
static int process_open(pid_t pid, int directory, struct stored_process **ret_process,
                        struct error *error)
{
    int r = process_add(pid, ret_process, error);

    if (r == 0)
        r = stored_open(directory, (*ret_process)->inner, &(*ret_process)->bulk,
                        &(*ret_process)->objects, error);
    if (r < 0)
        process_forget(pid);
    return r;
}

/* --- moving memory --- */

static int complete_operation(struct cuda_driver *driver, struct stored_process *process,
                              struct error *error)
{
    int r = cuda_complete(driver, process->pid, process->open, error);

    if (r == 0)
        process->open = NULL;
    return r;
}

/* Completes a checkpoint. The bytes have to be elsewhere before, so they are copied to host memory
 * if they are not in the snapshot. */
static int finish_checkpoint(struct cuda_driver *driver, struct stored_process *process,
                             struct error *error)
{
    int r = process->bulk || process->kept.count > 0
                ? 0
                : mappings_keep(&gpus, process->open, &process->kept, error);

    return r < 0 ? r : complete_operation(driver, process, error);
}

/* Returns the memory to a process, which is locked then, wherever the memory is. */
static int return_memory(struct cuda_driver *driver, struct stored_process *process,
                         const struct cuda_device_map *map, struct error *error)
{
    int r = process->open && !process->returning ? finish_checkpoint(driver, process, error) : 0;

    if (r == 0 && !process->open) {
        r = cuda_restore_mapped(driver, process->pid, map, &process->open, error);
        process->returning = r == 0;
    }
    if (r == 0)
        r = process->kept.count > 0 ? mappings_return(&gpus, process->open, &process->kept, error)
                                    : mappings_load(&gpus, process->open, process->inner,
                                                    process->bulk, &process->objects, map, error);
    /* After an error this can be repeated as long as this leaf lives: a restore is completed only
     * when all bytes are in place. */
    if (r == 0)
        r = complete_operation(driver, process, error);
    if (r == 0)
        process_forget(process->pid);
    return r;
}

/* Saves the mapped memory. When this returns 0, only the driver can still fail. */
static int copy_to_snapshot(struct stored_process *process, struct stored_writer *writer, int sink,
                            struct error *error)
{
    CLEANUP(device_objects_done) struct device_objects objects = {.bytes = 0};
    int r = mappings_save(&gpus, process->open, process->inner, writer, &objects, error);

    if (r == 0)
        r = stored_writer_finish(writer, sink, process->inner, &objects, error);
    return r < 0 ? r : stored_open(sink, process->inner, &process->bulk, &process->objects, error);
}

static int save_process(struct cuda_driver *driver, pid_t pid, int sink, struct error *error)
{
    CLEANUP(stored_writer_done)
    struct stored_writer writer = {.directory = -1};
    CLEANUP(error_done) struct error lost = ERROR_INIT;
    struct stored_process *process;
    int r = process_add(pid, &process, error);

    if (r == 0)
        r = stored_writer_open(sink, process->inner, &writer, error);
    if (r == 0) {
        cuda_memory_note(pid);
        r = cuda_checkpoint_mapped(driver, pid, &process->open, error);
    }
    if (r < 0) {
        process_forget(pid);
        return r;
    }
    r = copy_to_snapshot(process, &writer, sink, error);
    if (r == 0)
        r = complete_operation(driver, process, error);
    /* The process has no device memory at this point. It can't continue unless it gets all of it
     * back. */
    if (r == 0 || return_memory(driver, process, NULL, &lost) == 0)
        return r;
    return error_set(error, "gpu-memory-lost", ENOTRECOVERABLE, "Process %d: %s", (int)pid,
                     lost.message ? lost.message : "its device memory could not be returned");
}

/* --- the path --- */

/* The path is chosen while the process runs. */
static int storage_inspect(const struct cuda_driver *driver, pid_t pid, pid_t *ret_thread,
                           struct error *error)
{
    stasis_cu_process_state state;
    int r = driver->custom_storage ? device_path_staged.inspect(driver, pid, ret_thread, error)
                                   : -ENODATA;

    if (r < 0 || driver->checkpoint_get_state(pid, &state) != STASIS_CU_SUCCESS ||
        state != STASIS_CU_PROCESS_STATE_RUNNING)
        return r;
    /* If this leaf can't create contexts, because a GPU is full or allows only one process, the
     * staged path is used. */
    return mapping_gpus_open(&gpus, NULL) < 0 ? -ENODATA : 0;
}

static void storage_warm_up(void)
{
    (void)mapping_gpus_open(&gpus, NULL);
}

static int storage_quiesce(const struct device_group *group, unsigned timeout_msec,
                           struct error *error)
{
    return device_path_staged.quiesce(group, timeout_msec, error);
}

/* Without a directory the driver keeps the memory in the process. */
static int storage_save(const struct device_group *group, int sink, struct error *error)
{
    int r = sink < 0 ? 0 : mapping_gpus_open(&gpus, error);

    if (r < 0 || sink < 0)
        return r < 0 ? r : device_path_staged.save(group, sink, error);
    for (size_t i = 0; i < group->count; i++) {
        r = save_process(group->driver, group->processes[i].pid, sink, error);
        if (r == 0)
            continue;
        while (i-- > 0)
            (void)return_memory(group->driver, process_find(group->processes[i].pid), NULL, NULL);
        return r;
    }
    return 0;
}

static int storage_release(const struct device_group *group, struct error *error)
{
    (void)error;
    for (size_t i = 0; i < group->count; i++)
        process_forget(group->processes[i].pid);
    return 0;
}

static int storage_load(const struct device_group *group, int source,
                        const struct cuda_device_map *map, struct error *error)
{
    int r = source < 0 ? 0 : cuda_driver_require_custom_storage(group->driver, error);

    if (r == 0 && source >= 0)
        r = mapping_gpus_open(&gpus, error);
    if (r < 0 || source < 0)
        return r < 0 ? r : device_path_staged.load(group, source, map, error);
    for (size_t i = 0; r == 0 && i < group->count; i++) {
        pid_t pid = group->processes[i].pid;
        struct stored_process *process = process_find(pid);

        r = process ? 0 : process_open(pid, source, &process, error);
        if (r == -ENOENT)
            return error_set(error, "snapshot-damaged", ENOENT,
                             "The snapshot has no device memory of process %d", (int)pid);
        if (r == 0)
            r = return_memory(group->driver, process, map, error);
    }
    return r;
}

static int storage_resume(const struct device_group *group, struct error *error)
{
    return device_path_staged.resume(group, error);
}

static void storage_track_process(pid_t pid, int directory)
{
    struct stored_process *process;

    /* Another leaf may have saved the process and died. Then the memory is in the snapshot. */
    if (!process_find(pid))
        (void)process_open(pid, directory, &process, NULL);
}

static int abort_process(const struct device_group *group, pid_t pid, struct error *error)
{
    struct stored_process *process = process_find(pid);
    stasis_cu_process_state state = STASIS_CU_PROCESS_STATE_RUNNING;
    int r = 0;

    (void)cuda_get_state(group->driver, pid, &state, NULL);
    if (process && (process->open || state == STASIS_CU_PROCESS_STATE_CHECKPOINTED)) {
        r = mapping_gpus_open(&gpus, error);
        if (r == 0)
            r = return_memory(group->driver, process, NULL, error);
        if (r < 0)
            return r;
    }
    r = cuda_return_to_running(group->driver, pid, error);
    if (r == 0)
        process_forget(pid);
    return r;
}

static int storage_abort(const struct device_group *group, struct error *error)
{
    int first = 0;

    for (size_t i = group->count; i-- > 0;) {
        CLEANUP(error_done) struct error own = ERROR_INIT;
        int r = abort_process(group, group->processes[i].pid, &own);

        if (r < 0 && first == 0) {
            first = r;
            error_move(error, &own);
        }
    }
    return first;
}

const struct device_path_ops device_path_storage = {
    .name = "storage",
    /* It has never been tried with a real driver, and can't be cancelled. */
    .opt_in = "STASIS_CUSTOM_STORAGE",
    .inspect = storage_inspect,
    .quiesce = storage_quiesce,
    .save = storage_save,
    .release = storage_release,
    .load = storage_load,
    .resume = storage_resume,
    .abort = storage_abort,
    .check = cuda_driver_require_custom_storage,
    .warm_up = storage_warm_up,
    .track_process = storage_track_process,
    .saves_to_sink = true,
    .one_leaf = true,
};
