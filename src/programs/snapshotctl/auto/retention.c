/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/retention.h"

#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "data/store/board.h"
#include "data/store/gc.h"
#include "kube/auto/rules.h"
#include "programs/snapshotctl/auto/identity.h"

/* All versions of an id. */
struct stored_id {
    const char *id;
    time_t used; /* 0: not known */
    uint64_t bytes;
};

void auto_retention_mark_used(struct store *store, const char *id)
{
    CLEANUP(free_ptr) char *date = clock_date();

    /* A machine may have the right to read only. */
    (void)board_put(&(struct board){store, BOARD_SNAPSHOT, id}, SNAPSHOT_USED, date);
}

static time_t later_date(time_t known, const char *date)
{
    time_t other;

    return date && clock_parse_date(date, &other) && other > known ? other : known;
}

/* Without a mark, the date of its newest version counts. */
static struct stored_id read_stored_id(struct store *store, const char *id)
{
    static const char *const names[] = {SNAPSHOT_USED};
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    CLEANUP(free_ptr) char *mark = NULL;
    struct stored_id stored = {.id = id};

    board_list(&(struct board){store, BOARD_SNAPSHOT, id}, names, 1, &mark);
    stored.used = later_date(0, mark);
    /* In an object store, a mark that is missing can't be distinguished from a failed request. */
    if (!store_directory(store) || store_list(store, id, &list, NULL) < 0)
        return stored;
    for (size_t i = 0; i < list.count; i++) {
        stored.bytes += list.entries[i].bytes;
        if (!mark)
            stored.used = later_date(stored.used, list.entries[i].created);
    }
    return stored;
}

static int compare_by_use(const void *a, const void *b)
{
    const time_t first = ((const struct stored_id *)a)->used;
    const time_t second = ((const struct stored_id *)b)->used;

    return (first > second) - (first < second);
}

/* The bucket of many machines has no quota. */
static uint64_t quota_of_store(const struct store *store, uint64_t quota)
{
    const struct cache_options options = {.directory = store_directory(store), .quota = quota};
    CLEANUP(free_cache) struct cache *cache = cache_open(&options, store_name(store));

    return cache ? cache_quota(cache) : UINT64_MAX;
}

static void note_not_removed(struct reporter *reporter, const char *what, const struct error *why)
{
    reporter_notef(reporter, "%s was not removed: %s [%s]", what, why->message, why->code);
}

static unsigned remove_unused_ids(struct store *store, const char *own, uint64_t quota,
                                  struct reporter *reporter)
{
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr) struct stored_id *ids = NULL;
    uint64_t total = 0;
    unsigned displaced = 0;
    size_t count = 0;

    if (store_list_names(store, &list, &error) < 0)
        note_not_removed(reporter, "What is no longer used", &error);
    ids = allocate((list.count + 1) * sizeof *ids);
    for (size_t i = 0; i < list.count; i++) {
        const char *id = list.entries[i].id;

        if (is_id_of_command(id) && (count == 0 || !text_equal(ids[count - 1].id, id))) {
            ids[count] = read_stored_id(store, id);
            total += ids[count++].bytes;
        }
    }
    qsort(ids, count, sizeof *ids, compare_by_use);
    for (size_t i = 0; i < count; i++) {
        const bool is_idle = ids[i].used && time(NULL) - ids[i].used > AUTO_KEEP_IDLE_SECONDS;

        if (text_equal(ids[i].id, own) || (!is_idle && total <= quota))
            continue;
        if (store_delete(store, ids[i].id, &error) < 0) {
            note_not_removed(reporter, ids[i].id, &error);
            continue;
        }
        total -= ids[i].bytes;
        displaced += !is_idle;
    }
    return displaced;
}

/* Also frees what earlier removals and killed saves have left. */
static void remove_replaced_versions(struct store *store, const char *id, struct reporter *reporter)
{
    const struct gc_options options[] = {
        {.id = id, .by_count = true, .keep = 1, .with_damaged = true}, {0}};

    for (size_t k = 0; k < sizeof options / sizeof *options; k++) {
        CLEANUP(gc_result_done) struct gc_result result = GC_RESULT_INIT;
        CLEANUP(error_done) struct error error = ERROR_INIT;

        if (store_gc(store, &options[k], &result, &error) < 0)
            note_not_removed(reporter, "What is replaced", &error);
        for (size_t i = 0; i < result.count; i++) {
            if (result.items[i].problem && result.items[i].kind == GC_SNAPSHOT)
                note_not_removed(
                    reporter, result.items[i].path,
                    &(struct error){.code = "snapshot-write", .message = result.items[i].problem});
        }
    }
}

unsigned auto_retention_apply(struct store *store, const char *id, uint64_t quota,
                              struct reporter *reporter)
{
    remove_replaced_versions(store, id, reporter);
    return remove_unused_ids(store, id, quota_of_store(store, quota), reporter);
}
