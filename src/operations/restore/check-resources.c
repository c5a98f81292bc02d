/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the processors and limits of a copy with those of its source. */
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/store/store.h"
#include "host/state/resources.h"
#include "operations/restore/steps.h"

/* What CRIU and the helpers take beside the restored processes, with a reserve. */
enum { DIRECTORY_BYTES = 32 << 20, OBJECT_STORE_BYTES = 56 << 20 };

static const json_t *saved_resources(const struct restore *restore)
{
    return json_object_get(snapshot_manifest(restore->snapshot), "resources");
}

/* A cold start may still fit. And systemd ends a service in which the kernel has killed a process,
 * so that start would never come. */
static int check_memory_limit(const struct restore *restore, struct error *error)
{
    const uint64_t left = cgroup_memory_left(getpid()).hard;
    const uint64_t needed =
        snapshot_restored_memory(restore->snapshot) +
        (store_directory(restore->options->store) ? DIRECTORY_BYTES : OBJECT_STORE_BYTES);
    CLEANUP(free_ptr) char *needed_text = text_bytes(needed), *left_text = text_bytes(left);

    if (needed <= left)
        return 0;
    return error_set(error, "host-memory", 0,
                     "Restoring needs %s of memory, and only %s are free below the memory limit",
                     needed_text, left_text);
}

int restore_check_resources(const struct restore *restore, struct error *error)
{
    if (!resources_are_valid(saved_resources(restore)))
        return error_set(error, "snapshot-manifest", 0, "The manifest has invalid resources");
    /* The memory of a container counts against other limits than ours. */
    return restore->options->replaces_start && !restore->ops->is_container
               ? check_memory_limit(restore, error)
               : 0;
}

void restore_compare_resources(const struct restore *restore)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    json_auto_t *now = NULL;

    if (!saved_resources(restore) || restore_read_tree(restore, &tree, NULL) < 0)
        return;
    now = resources_describe(tree.processes, tree.count, restore->ops->is_container);
    resources_compare(saved_resources(restore), now, restore->options->reporter);
}
