/* SPDX-License-Identifier: Apache-2.0 */
#include "store-conformance.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/bulk/bulk.h"
#include "data/snapshot/snapshot.h"
#include "data/snapshot/verify.h"
#include "data/store/gc.h"
#include "data/store/ops.h"
#include "fixture.h"

enum { PAGES_BYTES = 300001, PAGES_SEED = 2, READERS = 4 }; /* of fixture_populate */

static const struct store_kind *kind;

static int set_up(void **state)
{
    *state = kind->open();
    return 0;
}

static int tear_down(void **state)
{
    kind->close(*state);
    return 0;
}

static void must(int r, struct error *error)
{
    if (r < 0)
        fail_msg("%s: %s", error->code, error->message);
}

static void must_refuse(int r, struct error *error, const char *code)
{
    assert_true(r < 0);
    if (!error_is(error, code))
        fail_msg("%s instead of %s: %s", error->code, code, error->message);
    error_done(error);
}

static struct snapshot_writer *begin_snapshot(struct store *store, const char *id,
                                              const char *version)
{
    struct snapshot_writer *writer = NULL;
    struct error error = ERROR_INIT;

    must(store_begin(store, id, version, &writer, &error), &error);
    fixture_populate(snapshot_writer_directory(writer));
    return writer;
}

static int publish_snapshot(struct snapshot_writer *writer, struct error *error)
{
    json_t *manifest = json_pack("{s:s, s:{s:i}}", "command", "sleep", "phases", "dump", 7);
    int r = snapshot_writer_publish(writer, manifest, error);

    json_decref(manifest);
    return r;
}

static void add_snapshot(struct store *store, const char *id, const char *version)
{
    CLEANUP(free_snapshot_writer)
    struct snapshot_writer *writer = begin_snapshot(store, id, version);
    struct error error = ERROR_INIT;

    must(publish_snapshot(writer, &error), &error);
}

static struct snapshot *open_snapshot(struct store *store, const char *reference)
{
    struct snapshot *snapshot = NULL;
    struct error error = ERROR_INIT;

    must(snapshot_open(store, reference, SNAPSHOT_RESTORE, &snapshot, &error), &error);
    must(snapshot_copy_files(snapshot, false, &error), &error);
    must(snapshot_await_images(snapshot, NULL, &error), &error);
    return snapshot;
}

/* How many files are damaged. */
static size_t count_findings(struct store *store, const char *reference)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(verify_report_done) struct verify_report report = VERIFY_REPORT_INIT;
    struct error error = ERROR_INIT;

    must(snapshot_open(store, reference, SNAPSHOT_VERIFY, &snapshot, &error), &error);
    must(snapshot_verify(snapshot, VERIFY_ALL, 1, &report, NULL, &error), &error);
    return report.count;
}

/* All versions, e.g. "one@1 one@2! " where the second is damaged. */
static void check_list(struct store *store, const char *id, const char *expected)
{
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    struct buffer text = BUFFER_INIT(4096);
    struct error error = ERROR_INIT;

    must(store_list(store, id, &list, &error), &error);
    assert_int_equal(buffer_append(&text, "", 0), 0);
    for (size_t i = 0; i < list.count; i++) {
        const struct snapshot_entry *entry = &list.entries[i];

        assert_int_equal(entry->problem == NULL, entry->state == SNAPSHOT_COMPLETE);
        assert_int_equal(entry->created != NULL, entry->state == SNAPSHOT_COMPLETE);
        assert_true(entry->bytes >= PAGES_BYTES);
        (void)buffer_printf(&text, "%s@%s%s ", entry->id, entry->version,
                            entry->state == SNAPSHOT_COMPLETE ? "" : "!");
    }
    assert_string_equal(text.data, expected);
    buffer_done(&text);
}

static void test_empty_store(void **state)
{
    struct store *store = *state;
    struct snapshot *snapshot = NULL;
    struct gc_result result = GC_RESULT_INIT;
    struct error error = ERROR_INIT;
    char *version;

    check_list(store, NULL, "");
    check_list(store, "one", "");
    must_refuse(store_newest(store, "one", &version, &error), &error, "snapshot-missing");
    must_refuse(snapshot_open(store, "one", SNAPSHOT_RESTORE, &snapshot, &error), &error,
                "snapshot-missing");
    must_refuse(snapshot_open(store, "one@1", SNAPSHOT_RESTORE, &snapshot, &error), &error,
                "snapshot-missing");
    must_refuse(store_delete(store, "one", &error), &error, "snapshot-missing");
    must_refuse(store_delete(store, "one@1", &error), &error, "snapshot-missing");
    must(store_gc(store, &(struct gc_options){.by_count = true}, &result, &error), &error);
    assert_int_equal(result.count, 0);
    assert_int_equal(kind->count(store), 0); /* looking makes nothing */
}

static void test_published_at_once(void **state)
{
    struct store *store = *state;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    struct error error = ERROR_INIT;

    check_list(store, NULL, "");
    must(snapshot_writer_seal(writer, 1, NULL, &error), &error);
    check_list(store, NULL, "");
    must_refuse(snapshot_open(store, "one@1", SNAPSHOT_RESTORE, &snapshot, &error), &error,
                "snapshot-missing");
    must(publish_snapshot(writer, &error), &error);
    check_list(store, NULL, "one@1 ");
    snapshot_writer_free(writer);
    check_list(store, NULL, "one@1 ");
    snapshot = open_snapshot(store, "one");
    assert_string_equal(snapshot_id(snapshot), "one");
    assert_string_equal(snapshot_version(snapshot), "1");
    assert_string_equal(json_string_value(json_object_get(snapshot_manifest(snapshot), "command")),
                        "sleep");
    assert_int_equal(count_findings(store, "one@1"), 0);
}

static void test_failed_commit(void **state)
{
    struct store *store = *state;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    struct error error = ERROR_INIT;

    kind->fail_commit(store, true);
    assert_true(publish_snapshot(writer, NULL) < 0);
    check_list(store, NULL, "");
    kind->fail_commit(store, false);
    must(publish_snapshot(writer, &error), &error);
    snapshot_writer_free(writer);
    check_list(store, NULL, "one@1 ");
    assert_int_equal(count_findings(store, "one"), 0);
}

static void test_versions_are_reserved(void **state)
{
    struct store *store = *state;
    CLEANUP(free_snapshot_writer)
    struct snapshot_writer *first = begin_snapshot(store, "one", NULL);
    CLEANUP(free_snapshot_writer)
    struct snapshot_writer *second = begin_snapshot(store, "one", NULL);
    struct snapshot_writer *seventh = begin_snapshot(store, "one", "7"), *next;
    struct error error = ERROR_INIT;

    assert_string_equal(snapshot_writer_version(first), "1");
    assert_string_equal(snapshot_writer_version(second), "2");
    next = begin_snapshot(store, "one", NULL);
    assert_string_equal(snapshot_writer_version(next), "8");
    must(publish_snapshot(second, &error), &error);
    must(publish_snapshot(first, &error), &error);
    snapshot_writer_free(seventh);
    snapshot_writer_free(next);
    check_list(store, NULL, "one@1 one@2 ");
    assert_int_equal(count_findings(store, "one@1") + count_findings(store, "one@2"), 0);
    must_refuse(store_begin(store, "one", "2", &next, &error), &error, "snapshot-exists");
    add_snapshot(store, "one", NULL);
    check_list(store, NULL, "one@1 one@2 one@3 ");
}

static void test_used_versions_are_skipped(void **state)
{
    struct store *store = *state;

    store_skip_versions(store, 4);
    add_snapshot(store, "one", NULL);
    store_skip_versions(store, 2);
    add_snapshot(store, "one", NULL);
    check_list(store, NULL, "one@5 one@6 ");
}

static void test_same_version_twice(void **state)
{
    struct store *store = *state;
    CLEANUP(free_snapshot_writer) struct snapshot_writer *first = begin_snapshot(store, "one", "5");
    struct snapshot_writer *second = begin_snapshot(store, "one", "5");
    struct error error = ERROR_INIT;

    fixture_text(snapshot_writer_directory(second), "late", "x");
    must(publish_snapshot(first, &error), &error);
    must_refuse(publish_snapshot(second, &error), &error, "snapshot-exists");
    snapshot_writer_free(second);
    check_list(store, NULL, "one@5 ");
    assert_int_equal(count_findings(store, "one@5"), 0);
}

static void test_order(void **state)
{
    struct store *store = *state;
    CLEANUP(free_ptr) char *newest = NULL;

    add_snapshot(store, "two", "10");
    add_snapshot(store, "two", "9");
    add_snapshot(store, "three", NULL);
    add_snapshot(store, "one-more", NULL);
    add_snapshot(store, "one", NULL);
    check_list(store, NULL, "one@1 one-more@1 three@1 two@9 two@10 ");
    check_list(store, "two", "two@9 two@10 ");
    check_list(store, "tw", "");
    assert_int_equal(store_newest(store, "two", &newest, NULL), 0);
    assert_string_equal(newest, "10");
}

static void test_damaged(void **state)
{
    struct store *store = *state;
    struct snapshot *snapshot = NULL;
    struct error error = ERROR_INIT;

    add_snapshot(store, "one", NULL);
    add_snapshot(store, "one", NULL);
    add_snapshot(store, "two", NULL);
    kind->damage(store, "one", "2", "manifest.json");
    check_list(store, NULL, "one@1 one@2! two@1 ");
    must_refuse(snapshot_open(store, "one", SNAPSHOT_RESTORE, &snapshot, &error), &error,
                kind->damages_by_replacing ? "snapshot-manifest" : "snapshot-damaged");
    assert_int_equal(count_findings(store, "one@1"), 0);
    kind->damage(store, "two", "1", "criu/pages-1.img");
    check_list(store, "two", "two@1 ");
    assert_int_equal(count_findings(store, "two"), 1);
    must(store_delete(store, "one@2", &error), &error);
    check_list(store, NULL, "one@1 two@1 ");
}

/* The reader still gets everything, also after a collection. */
static void test_deleted_while_in_use(void **state)
{
    struct store *store = *state;
    CLEANUP(verify_report_done) struct verify_report report = VERIFY_REPORT_INIT;
    CLEANUP(gc_result_done) struct gc_result result = GC_RESULT_INIT;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    struct error error = ERROR_INIT;

    fixture_populate_bulk(writer);
    must(publish_snapshot(writer, &error), &error);
    snapshot_writer_free(writer);
    snapshot = open_snapshot(store, "one");
    assert_int_equal(store_delete(store, "one", &error), STORE_FREED_LATER);
    check_list(store, NULL, "");
    must_refuse(store_delete(store, "one@1", &error), &error, "snapshot-missing");
    must(store_gc(store, &(struct gc_options){0}, &result, &error), &error);
    assert_int_equal(result.count, 1);
    assert_true(result.items[0].later && result.items[0].bytes >= PAGES_BYTES);
    assert_int_equal(result.bytes, 0);
    must(snapshot_verify(snapshot, VERIFY_ALL, 1, &report, NULL, &error), &error);
    assert_int_equal(report.count, 0);
    assert_int_equal(kind->count(store), 0);
}

static void test_in_use(void **state)
{
    struct store *store = *state;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    struct gc_options options = {.by_count = true};
    struct gc_result result = GC_RESULT_INIT;
    struct snapshot *snapshot;
    struct error error = ERROR_INIT;

    must(publish_snapshot(writer, &error), &error);
    must_refuse(store_delete(store, "one@1", &error), &error, "snapshot-busy");
    snapshot = open_snapshot(store, "one");
    snapshot_writer_free(writer);
    must_refuse(store_delete(store, "one@1", &error), &error, "snapshot-busy");
    must_refuse(store_delete(store, "one", &error), &error, "snapshot-busy");
    must(store_gc(store, &options, &result, &error), &error);
    assert_int_equal(result.count, 1);
    assert_non_null(result.items[0].problem);
    gc_result_done(&result);
    check_list(store, NULL, "one@1 ");
    snapshot_free(snapshot);
    must(store_delete(store, "one", &error), &error);
    assert_int_equal(kind->count(store), 0);
}

static void test_several_leases(void **state)
{
    struct store *store = *state;
    struct store_version *first = NULL, *second = NULL;
    struct error error = ERROR_INIT;

    add_snapshot(store, "one", NULL);
    add_snapshot(store, "one", NULL);
    must(store->ops->lease(store, "one", "1", &first, &error), &error);
    must(store->ops->lease(store, "one", "1", &second, &error), &error);
    must(store_delete(store, "one@2", &error), &error);
    store->ops->release(first);
    if (!kind->lacks_leases)
        must_refuse(store_delete(store, "one@1", &error), &error, "snapshot-busy");
    store->ops->release(second);
    must(store_delete(store, "one@1", &error), &error);
    must_refuse(store->ops->lease(store, "one", "1", &first, &error), &error, "snapshot-missing");
}

/* The entries "a" and "b", with "-" for a missing one. */
static void check_board(const struct board *board, const char *a, const char *b)
{
    char *texts[2];

    board_list(board, (const char *const[]){"a", "b"}, 2, texts);
    assert_string_equal(texts[0] ? texts[0] : "-", a);
    assert_string_equal(texts[1] ? texts[1] : "-", b);
    free(texts[0]);
    free(texts[1]);
}

static void test_boards(void **state)
{
    struct store *store = *state;
    const struct board boards[] = {
        {store, BOARD_GROUP, "one"}, {store, BOARD_GROUP, "two"}, {store, BOARD_SNAPSHOT, "one"}};
    CLEANUP(free_ptr) char *large = allocate(BOARD_TEXT_MAXIMUM + 2);
    size_t before;

    add_snapshot(store, "one", NULL);
    before = kind->count(store);
    memset(large, 'x', BOARD_TEXT_MAXIMUM + 1);
    for (size_t i = 0; i < 3; i++) {
        check_board(&boards[i], "-", "-");
        assert_int_equal(board_put(&boards[i], "a", "the first text"), 0);
        assert_int_equal(board_put(&boards[i], "a", "second"), 0);
        assert_int_equal(board_put(&boards[i], "a", large), -EFBIG);
        assert_int_equal(board_put(&boards[i], "b", ""), 0);
        check_board(&boards[i], "second", "");
    }
    check_list(store, NULL, "one@1 ");
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(board_put(&boards[i], "a", NULL), 0);
        check_board(&boards[i], "-", "");
        assert_int_equal(board_put(&boards[i], "b", NULL), 0);
        assert_int_equal(board_put(&boards[i], "b", NULL), 0);
    }
    assert_int_equal(kind->count(store), before);
}

static int read_range(struct blobs *blobs, const char *path, uint64_t offset, void *buffer,
                      size_t length, size_t *ret_length)
{
    CLEANUP(close_blob) struct blob *blob = NULL;
    int r = blob_open(blobs, path, &blob);

    return r < 0 ? r : blob_read(blob, offset, buffer, length, ret_length);
}

static void check_range(struct blobs *blobs, const char *path, uint64_t offset, size_t length,
                        size_t expected)
{
    CLEANUP(free_ptr) char *whole = malloc(PAGES_BYTES + 8);
    CLEANUP(free_ptr) char *part = malloc(length + 1);
    size_t n = 12345;

    fixture_fill(whole, PAGES_BYTES, PAGES_SEED);
    part[length] = 'x';
    assert_int_equal(read_range(blobs, path, offset, part, length, &n), 0);
    assert_int_equal(n, expected);
    assert_int_equal(part[length], 'x');
    if (expected > 0)
        assert_memory_equal(part, whole + offset, expected);
}

struct reader {
    struct blobs *blobs;
    pthread_t thread;
    uint64_t offset;
};

static void *read_part(void *context)
{
    const struct reader *reader = context;

    for (int i = 0; i < 20; i++)
        check_range(reader->blobs, "criu/pages-1.img", reader->offset, 50000, 50000);
    return NULL;
}

static void test_ranges(void **state)
{
    static const char pages[] = "criu/pages-1.img";
    struct store *store = *state;
    struct store_version *version = NULL;
    struct blobs *blobs;
    struct reader readers[READERS];
    struct store_stat size;
    struct error error = ERROR_INIT;
    char byte;
    size_t n;

    add_snapshot(store, "one", NULL);
    must(store->ops->lease(store, "one", "1", &version, &error), &error);
    blobs = store->ops->blobs(version);
    must(store->ops->stat(version, pages, &size, &error), &error);
    assert_int_equal(size.bytes, PAGES_BYTES);
    check_range(blobs, pages, 0, PAGES_BYTES + 7, PAGES_BYTES);
    check_range(blobs, pages, 0, 0, 0);
    check_range(blobs, pages, 4095, 4098, 4098);
    check_range(blobs, pages, PAGES_BYTES - 1, 10, 1);
    check_range(blobs, pages, PAGES_BYTES, 10, 0);
    check_range(blobs, pages, UINT64_MAX - 3, 10, 0);
    check_range(blobs, "criu/nothing", 0, 10, 0);
    assert_true(read_range(blobs, "criu", 0, &byte, 1, &n) < 0);
    assert_true(read_range(blobs, "../1/shm.tar", 0, &byte, 1, &n) < 0);
    assert_int_equal(read_range(blobs, "no-file", 0, &byte, 1, &n), -ENOENT);
    must_refuse(store->ops->stat(version, "no-file", &size, &error), &error, "snapshot-damaged");
    for (unsigned i = 0; i < READERS; i++) {
        readers[i] = (struct reader){.blobs = blobs, .offset = i * 50001};
        assert_int_equal(pthread_create(&readers[i].thread, NULL, read_part, &readers[i]), 0);
    }
    for (unsigned i = 0; i < READERS; i++)
        (void)pthread_join(readers[i].thread, NULL);
    blobs_free(blobs);
    store->ops->release(version);
}

/* Larger than many chunks. */
static void test_large_file(void **state)
{
    struct store *store = *state;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    CLEANUP(close_fd)
    int fd =
        openat(snapshot_writer_directory(writer), "shard", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    struct error error = ERROR_INIT;

    assert_int_equal(pwrite(fd, "end", 3, (64 << 20) + 4096), 3);
    must(publish_snapshot(writer, &error), &error);
    snapshot_writer_free(writer);
    assert_int_equal(count_findings(store, "one"), 0);
}

/* Shards are read from where they lie. */
static void test_bulk_data(void **state)
{
    struct store *store = *state;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    CLEANUP(free_ptr) char *data = malloc(1048576);
    CLEANUP(free_ptr) char *expected = malloc(1048576);
    const struct extent *extent;
    struct error error = ERROR_INIT;

    fixture_populate_bulk(writer);
    must(publish_snapshot(writer, &error), &error);
    snapshot_writer_free(writer);
    assert_int_equal(count_findings(store, "one"), 0);
    snapshot = open_snapshot(store, "one");
    must(snapshot_open_bulk(snapshot, &bulk, &error), &error);
    assert_int_equal(extent_index_find(&bulk->index, EXTENT_DEVICE, 7, &extent), 1);
    must(fixture_read_extent(bulk, extent, data, &error), &error);
    fixture_fill(expected, 1048576, 3);
    assert_memory_equal(data, expected, 1048576);
    kind->damage(store, "one", "1", "bulk/1");
    assert_int_equal(count_findings(store, "one"), 1);
    if (kind->damages_by_replacing) {
        bulk_free(STEAL_PTR(bulk));
        snapshot_free(STEAL_PTR(snapshot));
        snapshot = open_snapshot(store, "one");
        must(snapshot_open_bulk(snapshot, &bulk, &error), &error);
        assert_int_equal(extent_index_find(&bulk->index, EXTENT_DEVICE, 7, &extent), 1);
    }
    must_refuse(fixture_read_extent(bulk, extent, data, &error), &error, "snapshot-damaged");
}

static void test_given_up(void **state)
{
    struct store *store = *state;
    struct snapshot_writer *writer = begin_snapshot(store, "one", NULL);
    struct error error = ERROR_INIT;
    size_t before;

    snapshot_writer_free(writer);
    assert_int_equal(kind->count(store), 0);
    add_snapshot(store, "one", NULL);
    before = kind->count(store);
    writer = begin_snapshot(store, "one", NULL);
    must(snapshot_writer_seal(writer, 1, NULL, &error), &error);
    kind->fail_commit(store, true);
    assert_true(publish_snapshot(writer, NULL) < 0);
    kind->fail_commit(store, false);
    snapshot_writer_free(writer);
    assert_int_equal(kind->count(store), before);
    add_snapshot(store, "one", NULL);
    check_list(store, NULL, "one@1 one@2 ");
}

static void test_dead_writer(void **state)
{
    struct store *store = *state;
    CLEANUP(free_snapshot_writer)
    struct snapshot_writer *living = begin_snapshot(store, "two", NULL);
    struct gc_options options = {.dry_run = true};
    struct gc_result result = GC_RESULT_INIT;
    struct error error = ERROR_INIT;
    size_t before = kind->count(store);

    kind->abandon(store, "one");
    check_list(store, NULL, "");
    for (int i = 0; i < 2; i++) {
        assert_true(kind->count(store) > before);
        options.dry_run = i == 0;
        must(store_gc(store, &options, &result, &error), &error);
        assert_int_equal(result.count, 1);
        assert_int_equal(result.items[0].kind, GC_STAGING);
        assert_string_equal(result.items[0].id, "one");
        assert_null(result.items[0].problem);
        gc_result_done(&result);
    }
    assert_int_equal(kind->count(store), before);
    must(publish_snapshot(living, &error), &error);
    check_list(store, NULL, "two@1 ");
}

static void test_retention(void **state)
{
    struct store *store = *state;
    struct gc_options options = {.by_count = true, .keep = 1};
    struct gc_result result = GC_RESULT_INIT;
    struct error error = ERROR_INIT;

    for (int i = 0; i < 3; i++)
        add_snapshot(store, "one", NULL);
    add_snapshot(store, "two", NULL);
    kind->damage(store, "one", "3", "manifest.json");
    must(store_gc(store, &options, &result, &error), &error);
    assert_int_equal(result.count, 1);
    assert_string_equal(result.items[0].version, "1");
    /* The snapshots have the same files, which an object store has only once. */
    if (kind->lacks_leases)
        assert_in_range(result.items[0].bytes, 1, PAGES_BYTES - 1);
    else
        assert_true(result.bytes >= PAGES_BYTES);
    gc_result_done(&result);
    check_list(store, NULL, "one@2 one@3! two@1 ");
    /* A damaged version goes only when a newer one replaces it. */
    options.with_damaged = true;
    must(store_gc(store, &options, &result, &error), &error);
    gc_result_done(&result);
    check_list(store, NULL, "one@2 one@3! two@1 ");
    add_snapshot(store, "one", NULL);
    must(store_gc(store, &options, &result, &error), &error);
    gc_result_done(&result);
    check_list(store, NULL, "one@4 two@1 ");
}

static void test_hostile_names(void **state)
{
    static const char *const ids[] = {"",     ".",       "..",   "../one", "a/b",
                                      "/etc", ".hidden", "a\nb", "-x"};
    static const char *const versions[] = {
        "", "0", "01", "-1", "1/../2", "x", "9223372036854775808"};
    struct store *store = *state;
    struct snapshot_writer *writer = NULL;
    struct snapshot *snapshot = NULL;
    struct snapshot_list list;
    struct error error = ERROR_INIT;

    for (size_t i = 0; i < sizeof ids / sizeof ids[0]; i++) {
        must_refuse(store_begin(store, ids[i], NULL, &writer, &error), &error, "snapshot-id");
        must_refuse(store_list(store, ids[i], &list, &error), &error, "snapshot-id");
        must_refuse(store_delete(store, ids[i], &error), &error, "snapshot-id");
        must_refuse(snapshot_open(store, ids[i], SNAPSHOT_RESTORE, &snapshot, &error), &error,
                    "snapshot-id");
    }
    for (size_t i = 0; i < sizeof versions / sizeof versions[0]; i++) {
        CLEANUP(free_ptr) char *reference = text_format("one@%s", versions[i]);

        must_refuse(store_begin(store, "one", versions[i], &writer, &error), &error, "snapshot-id");
        must_refuse(store_delete(store, reference, &error), &error, "snapshot-id");
        must_refuse(snapshot_open(store, reference, SNAPSHOT_RESTORE, &snapshot, &error), &error,
                    "snapshot-id");
    }
    assert_int_equal(kind->count(store), 0);
}

static void test_foreign_names(void **state)
{
    struct store *store = *state;

    kind->plant(store, ".hidden", "1");
    kind->plant(store, "one", "latest");
    kind->plant(store, "one", "01");
    check_list(store, NULL, "");
    add_snapshot(store, "one", NULL);
    check_list(store, NULL, "one@1 ");
    check_list(store, "one", "one@1 ");
}

#define TEST(function)                                                                             \
    {                                                                                              \
        .name = #function, .test_func = function, .setup_func = set_up, .teardown_func = tear_down \
    }

int store_conformance_run(const struct store_kind *tested)
{
    const struct CMUnitTest tests[] = {
        TEST(test_empty_store),
        TEST(test_published_at_once),
        TEST(test_failed_commit),
        TEST(test_versions_are_reserved),
        TEST(test_used_versions_are_skipped),
        TEST(test_same_version_twice),
        TEST(test_order),
        TEST(test_damaged),
        tested->lacks_leases ? (struct CMUnitTest)TEST(test_deleted_while_in_use)
                             : (struct CMUnitTest)TEST(test_in_use),
        TEST(test_several_leases),
        TEST(test_boards),
        TEST(test_ranges),
        TEST(test_large_file),
        TEST(test_bulk_data),
        TEST(test_given_up),
        TEST(test_dead_writer),
        TEST(test_retention),
        TEST(test_hostile_names),
        TEST(test_foreign_names),
    };

    kind = tested;
    return cmocka_run_group_tests_name(tested->name, tests, NULL, NULL);
}
