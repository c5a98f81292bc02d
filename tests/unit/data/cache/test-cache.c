/* SPDX-License-Identifier: Apache-2.0 */
/* The cache of a node, as readers use it. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/cache/entry.h"
#include "data/cache/private.h"
#include "packed.h"

enum { MIB = 1 << 20, READERS = 4 };

struct scene {
    char *directory;
    uint64_t quota;
    struct packed *packed;
    struct cache *cache;
};

static struct cache *open_scene_cache(const struct scene *scene, const char *url)
{
    return cache_open(&(struct cache_options){.directory = scene->directory, .quota = scene->quota},
                      url);
}

static int begin_scene(void **state)
{
    struct scene *scene = *state = allocate(sizeof *scene);

    scene->directory = packed_directory();
    scene->packed = packed_new(1, CUT_AT_EXTENTS);
    scene->cache = open_scene_cache(scene, "s3://a");
    return 0;
}

static int end_scene(void **state)
{
    struct scene *scene = *state;

    cache_free(scene->cache);
    packed_free(scene->packed);
    packed_remove_directory(&scene->directory);
    free(scene);
    return 0;
}

/* Reads everything as an operation of its own. Returns the bytes of the shard from the store. */
static uint64_t restore_from(const struct scene *scene, const char *url, struct packed *packed)
{
    CLEANUP(free_cache) struct cache *cache = open_scene_cache(scene, url);
    CLEANUP(free_blobs) struct blobs *blobs = NULL;

    fake_transfer_forget(packed->transfer);
    blobs = packed_open(packed, cache);
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
    for (unsigned i = 0; i < PACKED_SMALL_FILES; i++)
        assert_int_equal(packed_read_small(packed, blobs, i), 0);
    return packed_sent(packed);
}

static uint64_t restore_scene(const struct scene *scene)
{
    return restore_from(scene, "s3://a", scene->packed);
}

static int open_cached_file(const struct scene *scene, const struct object *object)
{
    return openat(cache_folder(scene->cache), sha256_to_hex(&object->digest).text,
                  O_RDWR | O_CLOEXEC);
}

static void a_second_restore_asks_for_nothing(void **state)
{
    const struct scene *scene = *state;
    const struct transfer_counters *counters = &scene->packed->transfer->counters;
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(scene->packed, scene->cache);
    struct stat st;

    assert_false(blobs->cached);
    assert_int_equal(restore_scene(scene), PACKED_SHARD);
    assert_int_equal(restore_scene(scene), 0);
    assert_int_equal(counters->requests, 0);
    assert_true(counters->cached > PACKED_SHARD);
    blobs_free(blobs);
    blobs = packed_open(scene->packed, scene->cache);
    assert_true(blobs->cached);
    assert_int_equal(fstat(cache_folder(scene->cache), &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
    assert_int_equal(restore_from(scene, "s3://other", scene->packed), PACKED_SHARD);
}

static void verification_reads_the_store(void **state)
{
    const struct scene *scene = *state;
    struct packed *packed = scene->packed;
    CLEANUP(free_blobs)
    struct blobs *blobs = blobs_of_packs(packed->transfer, scene->cache, &packed->objects, NULL);

    (void)restore_scene(scene);
    packed->packs[0][0] ^= 1;
    assert_int_equal(blobs_prepare(blobs, BLOBS_VERIFY, NULL), 0);
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), -EBADMSG);
}

static void damage_cached_file(const struct scene *scene, const struct object *object)
{
    CLEANUP(close_fd) int fd = open_cached_file(scene, object);

    assert_int_equal(pwrite(fd, "damage", 6, 10), 6);
}

static void only_damaged_chunks_are_fetched_again(void **state)
{
    const struct scene *scene = *state;
    const struct snapshot_objects *objects = &scene->packed->objects;
    CLEANUP(close_fd) int fd = -1;

    (void)restore_scene(scene);
    damage_cached_file(scene, &objects->packs[2]);
    damage_cached_file(scene, &objects->packs[objects->pack_count - 1]);
    damage_cached_file(scene, &objects->chunks);
    damage_cached_file(scene, &objects->manifest);
    assert_in_range(restore_scene(scene), PACKED_EXTENT, 8 * PACKED_EXTENT);
    assert_int_equal(scene->packed->transfer->counters.requests, 4);

    /* The same while the cache lacks something else. */
    damage_cached_file(scene, &objects->packs[2]);
    fd = open_cached_file(scene, &objects->packs[0]);
    assert_int_equal(ftruncate(fd, 100), 0);
    assert_in_range(restore_scene(scene) - objects->packs[0].bytes, PACKED_EXTENT,
                    8 * PACKED_EXTENT);
    assert_int_equal(restore_scene(scene), 0);
}

static void a_request_does_not_span_what_the_cache_has(void **state)
{
    enum { MISSING = 20000, PRESENT = 4000, CHUNK_MAXIMUM = 600 };
    const struct scene *scene = *state;
    CLEANUP(free_packed) struct packed *packed = packed_new(1, CUT_TINY);
    CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};

    (void)restore_from(scene, "s3://a", packed);
    assert_int_equal(cache_entry_open(scene->cache, &packed->objects.packs[0], &entry), 0);
    assert_true(cache_entry_drop(&entry, 0, MISSING));
    assert_true(cache_entry_drop(&entry, MISSING + PRESENT, MISSING));
    assert_in_range(restore_from(scene, "s3://a", packed), 2 * MISSING,
                    2 * MISSING + 3 * CHUNK_MAXIMUM);
}

static void encoded_chunks_are_cached_as_they_are_stored(void **state)
{
    struct scene *scene = *state;
    struct packed *packed = packed_new(4, CUT_ENCRYPTED);
    CLEANUP(close_fd) int fd = -1;
    char head[1000];

    packed_free(scene->packed);
    scene->packed = packed;
    assert_true(restore_scene(scene) < packed->pack_bytes + packed->pack_bytes / 25);
    fd = open_cached_file(scene, &packed->objects.chunks);
    assert_int_equal(pread(fd, head, sizeof head, 0), sizeof head);
    assert_memory_equal(head, packed->table, sizeof head);
    damage_cached_file(scene, &packed->objects.packs[0]);
    assert_in_range(restore_scene(scene), 1, MIB);
    assert_int_equal(restore_scene(scene), 0);
}

/* The checksums of the extents match the forged bytes here. */
static void a_signed_snapshot_does_not_rely_on_checksums(void **state)
{
    const struct scene *scene = *state;
    struct packed *packed = scene->packed;
    CLEANUP(free_blobs) struct blobs *blobs = NULL;

    (void)restore_scene(scene);
    damage_cached_file(scene, &packed->objects.packs[0]);
    memcpy(packed->shard + 10, (const char[]){'d', 'a', 'm', 'a', 'g', 'e'}, 6);
    assert_int_equal(digest_bytes(packed->shard, PACKED_EXTENT, &packed->extents[0].digest), 0);
    blobs = packed_open(packed, scene->cache);
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
    blobs->is_signed = true;
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), -EBADMSG);
}

static void a_set_of_ranges_agrees_with_a_map(void **state)
{
    CLEANUP(range_set_done) struct range_set set = {0};
    bool map[220] = {false};
    unsigned seed = 1;

    (void)state;
    for (int i = 0; i < 4000; i++) {
        const size_t start = (size_t)rand_r(&seed) % 200, length = (size_t)rand_r(&seed) % 20 + 1;
        const struct byte_range range = {start, start + length};
        const bool present = rand_r(&seed) % 3 != 0;

        assert_int_equal(range_set_has(&set, range), !memchr(map + start, false, length));
        assert_int_equal(range_set_change(&set, range, present), 0);
        memset(map + start, present, length);
    }
}

static int load_in_child(void *context)
{
    const struct scene *scene = context;
    CLEANUP(free_blobs) struct blobs *blobs = NULL;

    blobs = packed_open(scene->packed, scene->cache);
    return packed_load(scene->packed, blobs, NULL, NULL);
}

/* Starts a reader that gets no answers, and returns when it has claims. */
static pid_t start_claimant(struct scene *scene)
{
    struct transfer *transfer = scene->packed->transfer;
    pid_t pid;

    blobs_free(packed_open(scene->packed, scene->cache));
    fake_transfer_forget(transfer);
    transfer->silent = true;
    pid = child_start(CHILD_DIES_WITH_PARENT, load_in_child, scene);
    assert_true(pid > 0);
    while (transfer->counters.requests < 5)
        clock_sleep_msec(1);
    return pid;
}

static void readers_at_once_fetch_each_byte_once(void **state)
{
    struct scene *scene = *state;
    pid_t pids[READERS] = {start_claimant(scene)};
    int status;

    for (size_t i = 1; i < READERS; i++)
        pids[i] = child_start(CHILD_DIES_WITH_PARENT, load_in_child, scene);
    scene->packed->transfer->silent = false;
    for (size_t i = 0; i < READERS; i++) {
        assert_int_equal(child_wait(pids[i], CHILD_WAIT_FOREVER, &status), 0);
        assert_int_equal(child_result(status), 0);
    }
    assert_int_equal(packed_sent(scene->packed), PACKED_SHARD);
}

static void a_dead_claimant_blocks_nobody(void **state)
{
    pid_t pid = start_claimant(*state);

    child_kill(&pid);
    ((struct scene *)*state)->packed->transfer->silent = false;
    assert_int_equal(restore_scene(*state), PACKED_SHARD);
}

static void a_claim_lasts_while_it_shows_progress(void **state)
{
    static const struct timespec long_ago[] = {{.tv_sec = 1}, {.tv_sec = 1}};
    const struct scene *scene = *state;
    const struct object *pack = &scene->packed->objects.packs[0];
    CLEANUP(cache_entry_close) struct cache_entry first = {.fd = -1}, second = {.fd = -1};

    assert_int_equal(cache_entry_open(scene->cache, pack, &first), 0);
    assert_int_equal(cache_entry_open(scene->cache, pack, &second), 0);
    assert_int_equal(cache_entry_claim(&first, 0, pack->bytes, false), CACHE_CLAIMED);
    assert_int_equal(futimens(first.fd, long_ago), 0);
    cache_entry_touch(&first);
    assert_int_equal(cache_entry_claim(&second, 0, CACHE_BLOCK, false), CACHE_BUSY);
    assert_int_equal(cache_entry_claim(&first, 0, CACHE_BLOCK, false), CACHE_BUSY);
    assert_int_equal(futimens(first.fd, long_ago), 0);
    assert_int_equal(restore_scene(scene), PACKED_SHARD);
    assert_int_equal(restore_scene(scene), 0);
}

static enum cache_claim await_claim_ahead(struct cache_entry *entry, uint64_t offset)
{
    enum cache_claim claim;

    while ((claim = cache_entry_claim(entry, offset, CACHE_BLOCK, true)) == CACHE_BUSY)
        clock_sleep_msec(1);
    return claim;
}

static void a_prefetch_that_spares_the_disk_defers_and_drops_nothing(void **state)
{
    static const char block[CACHE_BLOCK];
    const struct scene *scene = *state;
    CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};

    cache_accept_slowness(scene->cache);
    cache_spare_disk(scene->cache);
    scene->cache->status->dirty_limit = CACHE_BLOCK;
    assert_int_equal(cache_entry_open(scene->cache, &scene->packed->objects.packs[0], &entry), 0);
    assert_int_equal(await_claim_ahead(&entry, 0), CACHE_CLAIMED);
    assert_int_equal(cache_entry_claim(&entry, CACHE_BLOCK, CACHE_BLOCK, true), CACHE_BUSY);
    cache_entry_release(&entry, 0, block, CACHE_BLOCK, true);
    assert_int_equal(await_claim_ahead(&entry, 0), CACHE_PRESENT);
    assert_int_equal(await_claim_ahead(&entry, CACHE_BLOCK), CACHE_CLAIMED);
    assert_null(cache_problem(scene->cache));
}

static uint64_t count_cached_bytes(const struct scene *scene, const char *url,
                                   const struct packed *packed)
{
    CLEANUP(free_cache) struct cache *cache = open_scene_cache(scene, url);
    uint64_t bytes = 0;

    for (size_t i = 0; i + 1 < packed->objects.pack_count; i++) {
        CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};

        (void)cache_entry_find(cache, &packed->objects.packs[i], &entry);
        for (size_t k = 0; k < entry.present.count; k++)
            bytes += entry.present.ranges[k].end - entry.present.ranges[k].start;
    }
    return bytes;
}

/* The clock of file systems is coarse. */
static void age_scene_entries(const struct scene *scene, const char *url,
                              const struct packed *packed, time_t date)
{
    CLEANUP(free_cache) struct cache *cache = open_scene_cache(scene, url);

    for (size_t i = 0; i < packed->transfer->count; i++)
        (void)utimensat(cache_folder(cache),
                        sha256_to_hex(&packed->transfer->objects[i].object.digest).text,
                        (const struct timespec[]){{.tv_sec = date}, {.tv_sec = date}}, 0);
}

static void the_least_recently_used_is_evicted_in_any_store(void **state)
{
    struct scene *scene = *state;
    CLEANUP(free_packed)
    struct packed *second = packed_new(2, CUT_AT_EXTENTS), *third = packed_new(3, CUT_AT_EXTENTS);

    scene->quota = 14 * MIB;
    (void)restore_scene(scene);
    (void)restore_from(scene, "s3://b", second);
    age_scene_entries(scene, "s3://a", scene->packed, 1000);
    age_scene_entries(scene, "s3://b", second, 2000);
    assert_int_equal(restore_scene(scene), 0);
    (void)restore_from(scene, "s3://c", third);
    assert_int_equal(count_cached_bytes(scene, "s3://a", scene->packed), PACKED_SHARD);
    assert_int_equal(count_cached_bytes(scene, "s3://c", third), PACKED_SHARD);
    assert_in_range(count_cached_bytes(scene, "s3://b", second), 1, 2 * MIB);
}

static void what_is_used_or_pinned_is_not_evicted(void **state)
{
    struct scene *scene = *state;
    CLEANUP(free_packed) struct packed *other = packed_new(2, CUT_AT_EXTENTS);

    scene->quota = 8 * MIB;
    (void)restore_scene(scene);
    for (int pinned = 0; pinned < 2; pinned++) {
        CLEANUP(close_fd)
        int protection = cache_protect(scene->cache, &scene->packed->objects, pinned);

        assert_true(protection >= 0);
        (void)restore_from(scene, "s3://b", other);
        assert_int_equal(count_cached_bytes(scene, "s3://a", scene->packed), PACKED_SHARD);
        assert_true(count_cached_bytes(scene, "s3://b", other) <= 2 * MIB);
    }
}

static unsigned notes;

static void count_note(struct reporter *reporter, const char *message)
{
    (void)reporter;
    notes += text_ends_with(message, "[cache-incomplete]");
}

static void expect_one_note(struct scene *scene, const char *part)
{
    static const struct reporter_operations operations = {.note = count_note};
    CLEANUP(free_cache) struct cache *cache = open_scene_cache(scene, "s3://a");
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(scene->packed, cache);
    CLEANUP(free_ptr) char *problem = NULL;

    assert_int_equal(packed_load(scene->packed, blobs, NULL, NULL), 0);
    notes = 0;
    cache_report(cache, &(struct reporter){&operations});
    cache_report(cache, &(struct reporter){&operations});
    assert_int_equal(notes, 1);
    problem = cache_problem(cache);
    assert_non_null(strstr(problem, part));
}

static void a_snapshot_above_the_quota_keeps_its_first_part(void **state)
{
    struct scene *scene = *state;
    uint64_t kept;

    scene->quota = 3 * MIB;
    assert_int_equal(restore_scene(scene), PACKED_SHARD);
    kept = count_cached_bytes(scene, "s3://a", scene->packed);
    assert_in_range(kept, 2 * MIB - 65536, 3 * MIB);
    assert_true(restore_scene(scene) <= PACKED_SHARD - kept);
    expect_one_note(scene, "no room for the whole snapshot: its quota is 3.0 MiB, of which ");
    scene->quota = MIB / 2;
    expect_one_note(scene, "and one part has ");
}

static void a_missed_pack_leaves_a_note_and_later_ones_are_added(void **state)
{
    static const struct reporter_operations operations = {.note = count_note};
    struct scene *scene = *state;
    CLEANUP(free_blobs) struct blobs *blobs = NULL;

    notes = 0;
    cache_report(scene->cache, &(struct reporter){&operations});
    assert_int_equal(notes, 0);
    cache_miss_pack(scene->cache);
    cache_report(scene->cache, &(struct reporter){&operations});
    assert_int_equal(notes, 1);
    blobs = packed_open(scene->packed, scene->cache);
    assert_int_equal(packed_load(scene->packed, blobs, NULL, NULL), 0);
    assert_int_equal(restore_scene(scene), 0);
}

static void a_cache_that_can_not_be_written_fails_nothing(void **state)
{
    struct scene *scene = *state;
    struct rlimit limit;
    struct cache_entry entry;

    assert_int_equal(cache_entry_open(scene->cache, &scene->packed->objects.packs[0], &entry), 0);
    cache_entry_close(&entry);
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &limit), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){100000, limit.rlim_max}), 0);
    expect_one_note(scene, strerror(EFBIG));
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
    assert_int_equal(restore_scene(scene), PACKED_SHARD);
}

static void a_directory_that_others_can_write_is_not_used(void **state)
{
    struct scene *scene = *state;

    (void)restore_scene(scene);
    assert_int_equal(chmod(scene->directory, 01777), 0);
    assert_int_equal(restore_scene(scene), PACKED_SHARD);
    expect_one_note(scene, "another user");
}

static bool needs_no_object(void *context, const struct sha256 *digest)
{
    (void)context;
    (void)digest;
    return false;
}

static void trimming_removes_what_no_snapshot_needs(void **state)
{
    struct scene *scene = *state;
    struct cache_trim trim = {.is_needed = needs_no_object, .dry_run = true};
    CLEANUP(close_fd) int protection = -1;

    assert_int_equal(cache_trim(scene->cache, &trim), 0);
    assert_int_equal(rmdir(scene->directory), 0); /* nothing was created */
    (void)restore_scene(scene);
    (void)restore_from(scene, "s3://b", scene->packed);
    assert_in_range(cache_trim(scene->cache, &trim), PACKED_SHARD, PACKED_SHARD + MIB);
    trim.dry_run = false;
    protection = cache_protect(scene->cache, &scene->packed->objects, false);
    assert_int_equal(cache_trim(scene->cache, &trim), 0);
    assert_int_equal(restore_scene(scene), 0);
    close_fd(&protection);
    protection = cache_protect(scene->cache, &scene->packed->objects, true);
    assert_in_range(cache_trim(scene->cache, &trim), PACKED_SHARD, PACKED_SHARD + MIB);
    assert_int_equal(count_cached_bytes(scene, "s3://a", scene->packed), 0);
    assert_int_equal(count_cached_bytes(scene, "s3://b", scene->packed), PACKED_SHARD);
}

static int add_packs_in_child(void *context)
{
    const struct scene *scene = context;
    const struct snapshot_objects *objects = &scene->packed->objects;

    fd_close_others(STDERR_FILENO + 1, NULL, 0);
    for (size_t i = 0; i < objects->pack_count; i++) {
        CLEANUP(close_fd) int fd = memfd_create("pack", MFD_CLOEXEC);
        const uint64_t bytes = objects->packs[i].bytes;
        const struct transfer_segment segments[] = {{fd, 0, 100}, {fd, 100, bytes - 100}};

        if (file_write_all(fd, scene->packed->packs[i], bytes) < 0)
            return 1;
        cache_add_pack(scene->cache, &objects->packs[i], segments, 2);
    }
    return 0;
}

static void packs_of_a_checkpoint_are_kept(void **state)
{
    struct scene *scene = *state;

    assert_true(cache_folder(scene->cache) >= 0);
    assert_int_equal(child_run(0, add_packs_in_child, scene), 0);
    assert_int_equal(restore_scene(scene), 0);
}

static void expect_settings(const char *option, const char *directory, uint64_t quota)
{
    CLEANUP(free_cache) struct cache *cache = NULL;
    struct cache_options options;

    assert_int_equal(cache_options_read(option, "/no/state", &options, NULL), 0);
    cache = cache_open(&options, "s3://a");
    assert_true(text_equal(cache_directory(cache), directory));
    assert_int_equal(options.quota, quota);
    assert_int_equal(cache_quota(cache) > 0, directory != NULL);
}

static void settings_are_read(void **state)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    (void)state;
    (void)setenv("STASIS_CACHE", "", 1);
    (void)setenv("STASIS_CACHE_SIZE", "", 1);
    expect_settings(NULL, "/no/state/.cache", 0);
    expect_settings("none", NULL, 0);
    (void)setenv("STASIS_CACHE", "/variable", 1);
    (void)setenv("STASIS_CACHE_SIZE", "2Mi", 1);
    expect_settings(NULL, "/variable", 2 * MIB);
    expect_settings("/option", "/option", 2 * MIB);
    (void)setenv("STASIS_CACHE_SIZE", "0", 1);
    expect_settings(NULL, NULL, 0);
    (void)setenv("STASIS_CACHE_SIZE", "large", 1);
    assert_true(cache_options_read(NULL, NULL, &(struct cache_options){0}, &error) < 0);
    assert_string_equal(error.code, "store-setting");
}

static void only_a_pod_leaves_a_share_of_a_large_disk(void **state)
{
    const uint64_t gib = 1 << 30;

    (void)state;
    (void)setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1", 1);
    assert_int_equal(cache_reserve(1000 * gib), 160 * gib);
    (void)setenv("KUBERNETES_SERVICE_HOST", "", 1);
    assert_int_equal(cache_reserve(1000 * gib), 4 * gib);
    assert_int_equal(cache_reserve(100 * MIB), 5 * MIB);
}

#define SCENE_TEST(name) cmocka_unit_test_setup_teardown(name, begin_scene, end_scene)

int main(void)
{
    const struct CMUnitTest tests[] = {
        SCENE_TEST(a_second_restore_asks_for_nothing),
        SCENE_TEST(verification_reads_the_store),
        SCENE_TEST(only_damaged_chunks_are_fetched_again),
        SCENE_TEST(a_request_does_not_span_what_the_cache_has),
        SCENE_TEST(encoded_chunks_are_cached_as_they_are_stored),
        SCENE_TEST(a_signed_snapshot_does_not_rely_on_checksums),
        cmocka_unit_test(a_set_of_ranges_agrees_with_a_map),
        SCENE_TEST(readers_at_once_fetch_each_byte_once),
        SCENE_TEST(a_dead_claimant_blocks_nobody),
        SCENE_TEST(a_claim_lasts_while_it_shows_progress),
        SCENE_TEST(a_prefetch_that_spares_the_disk_defers_and_drops_nothing),
        SCENE_TEST(the_least_recently_used_is_evicted_in_any_store),
        SCENE_TEST(what_is_used_or_pinned_is_not_evicted),
        SCENE_TEST(a_snapshot_above_the_quota_keeps_its_first_part),
        SCENE_TEST(a_missed_pack_leaves_a_note_and_later_ones_are_added),
        SCENE_TEST(a_cache_that_can_not_be_written_fails_nothing),
        SCENE_TEST(a_directory_that_others_can_write_is_not_used),
        SCENE_TEST(trimming_removes_what_no_snapshot_needs),
        SCENE_TEST(packs_of_a_checkpoint_are_kept),
        cmocka_unit_test(settings_are_read),
        cmocka_unit_test(only_a_pod_leaves_a_share_of_a_large_disk),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
