/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "data/store/store.h"
#include "host/records/suspensions.h"
#include "host/records/workloads.h"
#include "host/workload/stop.h"
#include "programs/snapshotctl/auto/identity.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

/* Returns the newest snapshot of `id` that was taken of this workload, or from which it was
 * restored. */
static const struct snapshot_entry *find_snapshot(const struct snapshot_list *list,
                                                  const struct workload *workload)
{
    for (size_t i = list->count; i > 0; i--) {
        const struct snapshot_entry *entry = &list->entries[i - 1];
        CLEANUP(free_ptr) char *reference = text_format("%s@%s", entry->id, entry->version);

        if (entry->created && (text_equal(reference, workload->snapshot) ||
                               (workload->started && text_equal(entry->id, workload->name) &&
                                strcmp(entry->created, workload->started) >= 0)))
            return entry;
    }
    return NULL;
}

/* Users who restore the workload later may expect to continue where they stopped it. Reports no
 * error, because the workload has been stopped. */
static void report_later_changes(const struct invocation *invocation,
                                 const struct workload *workload)
{
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_ptr) char *source = NULL;
    CLEANUP(free_ptr) char *version = NULL;
    const struct snapshot_entry *entry = NULL;
    const char *ids[] = {workload->name, NULL};

    if (workload->snapshot &&
        snapshot_reference_parse(workload->snapshot, &source, &version, NULL) == 0)
        ids[1] = source;
    /* Nobody expects `run --auto` to keep later changes. */
    if ((source && is_id_of_command(source)) || invocation_open_store(invocation, &store, NULL) < 0)
        return;
    store_limit_wait(store, STORE_GLANCE_SECONDS);
    for (size_t i = 0; !entry && i < 2 && ids[i]; i++) {
        CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;

        if (store_list(store, ids[i], &list, NULL) < 0)
            continue;
        entry = find_snapshot(&list, workload);
        if (!entry)
            continue;
        reporter_notef(invocation->reporter,
                       "The snapshot %s@%s of %s does not contain what '%s' did afterwards "
                       "[later-changes]",
                       entry->id, entry->version, entry->created, workload->name);
    }
}

int command_stop(const struct invocation *invocation, struct error *error)
{
    const char *name = operand_at(invocation, 0);
    struct workload workload = WORKLOAD_INIT;
    int status = -1;
    bool removes = option_flag(invocation, "remove");
    int r = workload_stop(invocation->root, name,
                          (unsigned)(option_seconds(invocation, "timeout") * 1000), error);

    if (r < 0 && removes && error_is(error, "workload-ended")) {
        error_done(error);
        r = 0;
    }
    if (r < 0)
        return r;
    suspensions_forget_ended(invocation->root);
    if (workload_load(invocation->root, name, &workload, NULL) == 0 && !workload.saved)
        report_later_changes(invocation, &workload);
    workload_done(&workload);
    (void)workload_exit_status(invocation->root, name, &status, NULL);
    if (removes)
        r = workload_remove(invocation->root, name, error);
    if (r < 0)
        return r;
    if (invocation->json)
        print_json_object(stdout, json_build("{ss si sO}", "name", name, "status", status, "notes",
                                             invocation->notes));
    return 0;
}
