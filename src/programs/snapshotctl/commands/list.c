/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/store/damage.h"
#include "data/store/store.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

static void print_list_json(const struct snapshot_list *list, const char *root, const char *store)
{
    json_t *array = json_array();

    for (size_t i = 0; i < list->count; i++) {
        const struct snapshot_entry *entry = &list->entries[i];

        (void)json_array_append_new(
            array, json_build("{s:o, s:o, s:s, s:o*, s:o*, s:I, s:o}", "id", json_text(entry->id),
                              "version", json_text(entry->version), "state",
                              snapshot_state_name(entry->state), "created",
                              entry->created ? json_text(entry->created) : NULL, "problem",
                              entry->problem ? json_text(entry->problem) : NULL, "bytes",
                              (json_int_t)entry->bytes, "reference",
                              json_sprintf("%s@%s", entry->id, entry->version)));
    }
    print_json_object(stdout, json_build("{s:o, s:o, s:o}", "root", json_text(root), "store",
                                         json_text(store), "snapshots", array));
}

/* A missing directory is an empty store, but it may also be a typing mistake. */
static bool directory_is_missing(const char *store)
{
    return store[0] == '/' && access(store, F_OK) < 0 && errno == ENOENT;
}

static void print_list(const struct snapshot_list *list, const char *store)
{
    struct table *table = table_new("ID|>VERSION|STATE|>AGE|>SIZE|PROBLEM");

    for (size_t i = 0; i < list->count; i++) {
        const struct snapshot_entry *entry = &list->entries[i];

        table_add(table, text_copy(entry->id));
        table_add(table, text_copy(entry->version));
        table_add(table, text_copy(snapshot_state_name(entry->state)));
        table_add(table, entry->created ? text_age(entry->created) : NULL);
        table_add(table, text_bytes(entry->bytes));
        table_add(table, text_copy(entry->problem ? entry->problem : ""));
    }
    table_print(table, stdout);
    table_free(table);
    if (list->count == 0)
        (void)fprintf(stderr, "There are no snapshots in %s%s.\n", store,
                      directory_is_missing(store) ? ", which does not exist" : "");
}

int command_list(const struct invocation *invocation, struct error *error)
{
    const char *id = operand_at(invocation, 0);
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    CLEANUP(free_store) struct store *store = NULL;
    int r = invocation_open_store(invocation, &store, error);

    if (r < 0)
        return r;
    r = store_list(store, id, &list, error);
    if (r < 0)
        return r;
    store_show_damage(store, &list);
    if (id && list.count == 0)
        return error_set(error, "snapshot-missing", 0, "There is no snapshot '%s' in %s", id,
                         invocation->store);
    if (invocation->json)
        print_list_json(&list, invocation->root, store_name(store));
    else
        print_list(&list, invocation->store);
    return 0;
}
