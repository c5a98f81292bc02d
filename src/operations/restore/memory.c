/* SPDX-License-Identifier: Apache-2.0 */
/* Restores memory that was saved beside CRIU's images. */
#include "host/memory/load.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/tree.h"
#include "data/blob/blob.h"
#include "host/criu/images/reserve.h"
#include "host/memory/reseed.h"
#include "operations/restore/steps.h"

/* Marks memory whose contents are in the bulk data, which CRIU's images don't list. */
static int mark_bulk_memory(const struct restore *restore, struct memory_blocks *blocks,
                            struct error *error)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    int r = snapshot_open_bulk(restore->snapshot, &bulk, error);

    for (size_t i = 0; r == 0 && i < bulk->index.count; i++) {
        const struct extent *extent = &bulk->index.extents[i];

        if (extent->kind == EXTENT_PROCESS || extent->kind == EXTENT_FORKED)
            memory_blocks_mark(blocks, extent->start, extent->start + extent->length);
    }
    return r;
}

/* Removes reserved address space without pages from CRIU's images. To restore it, CRIU would need
 * the same amount of free address space a second time. */
int restore_reserve_memory(struct restore *restore, struct error *error)
{
    struct memory_blocks blocks = {0};
    int r = 0;

    if (snapshot_contents(restore->snapshot)->bulk_index)
        r = mark_bulk_memory(restore, &blocks, error);
    return r < 0 ? r : criu_images_reserve(restore->images, &blocks, error);
}

int restore_load_forked_pages(const struct restore *restore, struct criu_session *session,
                              struct error *error)
{
    CLEANUP(process_done) struct process criu = PROCESS_INIT;
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    struct memory_load load = {.pool = &restore->fork_pool,
                               .count = 1,
                               .may_enable_huge_pages = restore->gpus.group.count > 0};
    const struct progress progress = phases_progress(restore->options->reporter);
    struct memory_process process;
    int r;

    if (restore->fork_pool.slot_count == 0)
        return 0;
    r = criu_session_reach(session, CRIU_STOP_PREPARED, NULL, error);
    if (r == 0)
        r = fork_pool_find(restore->logs, &load.pool_address, error);
    if (r == 0)
        r = process_read(criu_session_pid(session), &criu, error);
    /* If CRIU still runs, no other process has had its id. */
    if (r == 0)
        r = criu_session_check_alive(session, error);
    if (r == 0)
        r = snapshot_open_bulk(restore->snapshot, &bulk, error);
    if (r < 0)
        return r;
    process = (struct memory_process){.pid = criu.pid, .start_time = criu.start_time};
    load.bulk = bulk;
    load.processes = &process;
    return memory_load(&load, &progress, error);
}

static int list_restored_processes(const struct restore *restore,
                                   struct memory_process **ret_processes, size_t *ret_count,
                                   struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    struct memory_process *processes;
    int r = restore_read_tree(restore, &tree, error);

    if (r < 0)
        return r;
    processes = allocate((tree.count + 1) * sizeof *processes);
    for (size_t i = 0; i < tree.count; i++)
        processes[i] =
            (struct memory_process){.pid = tree.processes[i].pid,
                                    .inner = restore_saved_pid(restore, &tree.processes[i]),
                                    .start_time = tree.processes[i].start_time};
    *ret_processes = processes;
    *ret_count = tree.count;
    return 0;
}

int restore_load_memory(struct restore *restore, struct error *error)
{
    CLEANUP(free_ptr) struct memory_process *processes = NULL;
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    struct memory_load load = {.images = restore->images,
                               .may_enable_huge_pages = restore->gpus.group.count > 0};
    const struct progress progress = phases_progress(restore->options->reporter);
    int r;

    r = fork_pool_check(&restore->fork_pool, restore->logs, error);
    if (r < 0 || !snapshot_contents(restore->snapshot)->bulk_index)
        return r;
    phases_next(&restore->phases, "memory");
    /* Reading ahead has used the time that CRIU took. Now it would only compete for the disk. */
    helper_free(STEAL_PTR(restore->read_ahead));
    blobs_yield_ahead(snapshot_blobs(restore->snapshot));
    r = snapshot_open_bulk(restore->snapshot, &bulk, error);
    if (r < 0)
        return r;
    r = list_restored_processes(restore, &processes, &load.count, error);
    if (r < 0)
        return r;
    load.bulk = bulk;
    load.processes = processes;
    return memory_load(&load, &progress, error);
}

int restore_reseed(const struct restore *restore, struct error *error)
{
    CLEANUP(free_ptr) struct memory_process *processes = NULL;
    struct reseed_request request = {
        .list = json_object_get(snapshot_manifest(restore->snapshot), RESEED_MEMBER),
        .images = restore->images,
        .salt = restore->group ? group_session_id(restore->group) : NULL,
        .reporter = restore->options->reporter};
    int r;

    if (json_is_array(request.list) && json_array_size(request.list) == 0)
        return 0;
    r = list_restored_processes(restore, &processes, &request.count, error);
    request.processes = processes;
    return r < 0 ? r : reseed_processes(&request, error);
}
