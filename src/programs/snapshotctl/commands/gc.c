/* SPDX-License-Identifier: Apache-2.0 */
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "data/store/gc.h"
#include "data/store/store.h"
#include "host/records/workloads.h"
#include "programs/snapshotctl/cluster/cluster.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

#define GRACE_NOTE                                                                         \
    "Other machines may still read what was deleted. Its space is free after the time of " \
    "--grace, when `snapshotctl gc` runs [freed-later]"

/* `saved`: see read_saved_workloads() */
static void print_result_json(const struct invocation *invocation, const struct gc_result *result,
                              const json_t *saved, bool dry_run)
{
    json_t *items = json_array(), *kept = json_array();

    for (size_t i = 0; i < result->count; i++) {
        const struct gc_item *item = &result->items[i];

        (void)json_array_append_new(
            items, json_build("{s:s, s:o, s:o*, s:o, s:I, s:o*}", "kind", gc_kind_name(item->kind),
                              "id", json_text(item->id), "version",
                              item->version ? json_text(item->version) : NULL, "path",
                              json_text(item->path), "bytes", (json_int_t)item->bytes, "problem",
                              item->problem ? json_text(item->problem) : NULL));
    }
    for (size_t i = 0; i < result->kept_count; i++)
        (void)json_array_append_new(kept, json_build("{s:s, s:O}", "reference", result->kept[i],
                                                     "workload",
                                                     json_object_get(saved, result->kept[i])));
    print_json_object(stdout, json_build("{s:b, s:I, s:o, s:o, s:O}", "dry_run", dry_run, "bytes",
                                         (json_int_t)result->bytes, "items", items, "kept", kept,
                                         "notes", invocation->notes));
}

static void print_result(const struct gc_result *result, const json_t *saved, bool dry_run)
{
    struct table *table = table_new("KIND|ID|>VERSION|>SIZE|PROBLEM");
    CLEANUP(free_ptr) char *bytes = text_bytes(result->bytes);
    uint64_t later = 0;

    for (size_t i = 0; i < result->count; i++) {
        const struct gc_item *item = &result->items[i];

        later += item->later ? item->bytes : 0;
        table_add(table, text_copy(gc_kind_name(item->kind)));
        table_add(table, text_copy(item->id));
        table_add(table, text_copy_or_null(item->version));
        table_add(table, text_bytes(item->bytes));
        table_add(table, text_copy(item->problem ? item->problem : ""));
    }
    table_print(table, stdout);
    table_free(table);
    for (size_t i = 0; i < result->kept_count; i++)
        (void)printf("%s %s: the workload '%s' is saved in it and not running\n",
                     dry_run ? "would keep" : "kept", result->kept[i],
                     json_string_value(json_object_get(saved, result->kept[i])));
    if (later > 0) {
        CLEANUP(free_ptr) char *size = text_bytes(later);

        (void)printf("%s can be freed only later\n", size);
    }
    (void)printf("%s %s\n", dry_run ? "would free" : "freed", bytes);
}

static size_t count_problems(const struct gc_result *result)
{
    size_t count = 0;

    for (size_t i = 0; i < result->count; i++)
        count += result->items[i].problem != NULL;
    return count;
}

static struct gc_options read_options(const struct invocation *invocation)
{
    uint64_t keep = option_number(invocation, "keep");

    return (struct gc_options){
        .by_count = option_given(invocation, "keep"),
        .keep = keep > UINT_MAX ? UINT_MAX : (unsigned)keep,
        .by_age = option_given(invocation, "older-than"),
        .older_than = (uint64_t)option_seconds(invocation, "older-than"),
        .by_size = option_given(invocation, "max-size"),
        .maximum = option_number(invocation, "max-size"),
        .has_grace = option_given(invocation, "grace"),
        .grace = (uint64_t)option_seconds(invocation, "grace"),
        .dry_run = option_flag(invocation, "dry-run"),
    };
}

/* Returns `names` and the keys of an object as one list. The caller frees it but not its texts. */
static const char **join_names(const char *const *names, size_t given, json_t *object,
                               size_t *ret_count)
{
    const char **all = allocate((given + json_object_size(object) + 1) * sizeof *all), *key;
    size_t count = 0;
    json_t *value;

    for (; count < given; count++)
        all[count] = names[count];
    json_object_foreach(object, key, value) all[count++] = key;
    *ret_count = count;
    return all;
}

/* Returns the snapshots of workloads that ended with their checkpoint and were not restored since,
 * as {"ID@VERSION": "NAME"}. They are the only copies of these workloads. Does not compare stores,
 * because a store can have several names. */
static int read_saved_workloads(const char *state, json_t **ret_saved, struct error *error)
{
    char **names = NULL;
    json_t *saved;
    int r = workload_names(state, &names, error);

    if (r < 0)
        return r;
    saved = json_object();
    for (char **name = names; *name; name++) {
        CLEANUP(error_done) struct error problem = ERROR_INIT;
        struct workload workload = WORKLOAD_INIT;
        int loaded = workload_load(state, *name, &workload, &problem);

        if (loaded == 0 && workload.saved)
            (void)json_object_set_new(saved, workload.saved, json_string(workload.name));
        if (r == 0 && loaded < 0 && loaded != -ENOENT && loaded != -ENOTDIR) {
            r = loaded;
            error_move(error, &problem);
        }
        workload_done(&workload);
        free(*name);
    }
    free(names);
    if (r == 0)
        *ret_saved = json_incref(saved);
    json_decref(saved);
    return r;
}

/* The caller frees the id. */
static int read_purged(const char *reference, char **ret_id, uint64_t *ret_version,
                       struct error *error)
{
    CLEANUP(free_ptr) char *version = NULL;
    int r = snapshot_reference_parse(reference, ret_id, &version, error);

    if (r == 0)
        *ret_version = version ? strtoull(version, NULL, 10) : UINT64_MAX;
    return r;
}

int command_gc(const struct invocation *invocation, struct error *error)
{
    struct gc_options options = read_options(invocation);
    struct gc_result result = GC_RESULT_INIT;
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_ptr) const char **except = NULL;
    CLEANUP(free_ptr) const char **needed = NULL;
    json_auto_t *ids = NULL, *saved = NULL;
    CLEANUP(free_ptr) char *purged_id = NULL;
    const char *purged = option_text(invocation, "purge");
    const char *const *names;
    size_t given;
    int r = invocation_open_store(invocation, &store, error);

    if (r == 0 && (options.has_grace || purged) && store_directory(store))
        return error_set(error, "usage", 0,
                         "--%s is only for object stores, and '%s' is a directory",
                         purged ? "purge" : "grace", store_name(store));
    if (r == 0 && purged)
        r = read_purged(purged, &purged_id, &options.purged_version, error);
    options.purged_id = purged_id;
    /* If it is unknown which snapshots are still needed, nothing may be deleted. */
    if (r == 0)
        r = cluster_read_references(option_text(invocation, "used-in"), &ids, error);
    if (r == 0 && (options.by_count || options.by_age || options.by_size))
        r = read_saved_workloads(invocation->root, &saved, error);
    if (r < 0)
        return r;
    needed = join_names(NULL, 0, saved, &options.needed_count);
    options.needed = needed;
    names = option_texts(invocation, "except", &given);
    except = join_names(names, given, ids, &options.except_count);
    options.except = except;
    r = store_gc(store, &options, &result, error);
    if (r < 0)
        return r;
    if (gc_result_is_freed_later(&result))
        reporter_note(invocation->reporter,
                      options.has_grace ? GRACE_NOTE : STORE_FREED_LATER_NOTE);
    if (result.note)
        reporter_note(invocation->reporter, result.note);
    if (invocation->json)
        print_result_json(invocation, &result, saved, options.dry_run);
    else
        print_result(&result, saved, options.dry_run);
    r = count_problems(&result) ? STATUS_FAILED : STATUS_OK;
    gc_result_done(&result);
    return r;
}
