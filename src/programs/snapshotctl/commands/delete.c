/* SPDX-License-Identifier: Apache-2.0 */
#include <jansson.h>
#include <stdio.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "data/store/store.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

/* A name without a version is clear only if the snapshot has one version. Otherwise the user must
 * confirm with --all-versions that all of them are to be deleted. */
static int check_reference(const struct invocation *invocation, const char *id,
                           const struct snapshot_list *list, struct error *error)
{
    if (list->count == 0)
        return error_set(error, "snapshot-missing", 0, "There is no snapshot '%s' in %s", id,
                         invocation->store);
    if (list->count > 1 && !option_flag(invocation, "all-versions"))
        return error_set(error, "usage", 0,
                         "'%s' has %zu versions; name one (%s@%s) or add --all-versions", id,
                         list->count, id, list->entries[0].version);
    return 0;
}

static void print_deleted(const struct invocation *invocation, const char *id, const char *version,
                          const struct snapshot_list *list)
{
    json_t *array = json_array();

    for (size_t i = 0; i < list->count; i++) {
        const struct snapshot_entry *entry = &list->entries[i];

        if (version && !text_equal(version, entry->version))
            continue;
        (void)json_array_append_new(array, json_sprintf("%s@%s", id, entry->version));
        if (!invocation->json)
            (void)printf("deleted %s@%s\n", id, entry->version);
    }
    if (invocation->json)
        print_json_object(stdout,
                          json_build("{s:O, s:O}", "deleted", array, "notes", invocation->notes));
    json_decref(array);
}

int command_delete(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_ptr) char *id = NULL;
    CLEANUP(free_ptr) char *version = NULL, *listed = NULL;
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    const char *reference = operand_at(invocation, 0);
    int r = snapshot_reference_parse(reference, &id, &version, error);

    if (r < 0)
        return r;
    if (version && option_flag(invocation, "all-versions"))
        return error_set(error, "usage", 0, "'%s' names one version, but --all-versions means all",
                         reference);
    r = invocation_open_store(invocation, &store, error);
    if (r < 0)
        return r;
    r = store_list(store, id, &list, error);
    if (r < 0)
        return r;
    r = version ? 0 : check_reference(invocation, id, &list, error);
    if (r < 0)
        return r;
    /* A version that is published meanwhile was not meant. */
    if (!version && !option_flag(invocation, "all-versions"))
        listed = text_format("%s@%s", id, list.entries[0].version);
    /* The list from before the deletion shows which versions were deleted. */
    r = store_delete(store, listed ? listed : reference, error);
    if (r < 0)
        return r;
    if (r == STORE_FREED_LATER)
        reporter_note(invocation->reporter, STORE_FREED_LATER_NOTE);
    print_deleted(invocation, id, version, &list);
    return 0;
}
