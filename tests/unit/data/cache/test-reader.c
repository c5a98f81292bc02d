/* SPDX-License-Identifier: Apache-2.0 */
/* Reading packs from a store that may be wrong or fail. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>
#include <sys/param.h>

#include <cmocka.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "data/blob/file.h"
#include "data/cache/entry.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/pack/read/private.h"
#include "data/store/version.h"
#include "packed.h"

enum { READS = 24, READ_MAXIMUM = 700000, GUARD = 0x5a };

static void check_random_read(const struct packed *packed, struct blob_io *io)
{
    const unsigned char *buffer = io->buffer;

    assert_int_equal(io->result, 0);
    assert_int_equal(io->done,
                     io->offset < PACKED_SHARD ? MIN(io->length, PACKED_SHARD - io->offset) : 0);
    assert_true(io->done == 0 || memcmp(buffer, packed->shard + io->offset, io->done) == 0);
    assert_int_equal(buffer[io->length], GUARD);
    free(io->buffer);
}

static void read_at_random(struct packed *packed, struct cache *cache, unsigned seed)
{
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, cache);
    CLEANUP(close_blob) struct blob *blob = NULL;
    struct blob_io reads[READS], *io;
    struct blob_queue *queue;
    unsigned pending = 0;

    assert_int_equal(blob_open(blobs, "bulk/0", &blob), 0);
    assert_int_equal(blobs->ops->queue_new(blobs, BLOB_QUEUED, READS, &queue), 0);
    for (io = reads; io < reads + READS; io++) {
        int r;

        *io = (struct blob_io){.blob = blob, .caller_checks = (io - reads) % 2};
        io->offset = (uint64_t)rand_r(&seed) % (PACKED_SHARD + READ_MAXIMUM / 4);
        io->length = (size_t)rand_r(&seed) % READ_MAXIMUM;
        io->buffer = memset(allocate(io->length + 1), GUARD, io->length + 1);
        r = blobs->ops->read(queue, io);
        assert_true(r >= 0);
        if (r == BLOB_PENDING)
            pending++;
        else
            check_random_read(packed, io);
    }
    for (; pending > 0; pending--) {
        while (blobs->ops->complete(queue, true, &io) < 0)
            ;
        check_random_read(packed, io);
    }
    blobs->ops->queue_free(queue);
}

static void any_range_of_any_cut_is_read(void **state)
{
    static const enum packed_cut cuts[] = {CUT_ANYWHERE, CUT_SMALL, CUT_COMPRESSED, CUT_ENCRYPTED};

    (void)state;
    for (unsigned seed = 0; seed < 12; seed++) {
        CLEANUP(packed_remove_directory) char *directory = packed_directory();
        CLEANUP(free_packed) struct packed *packed = packed_new(seed, cuts[seed / 3]);
        CLEANUP(free_cache)
        struct cache *cache = cache_open(&(struct cache_options){directory}, "s3://a");
        CLEANUP(free_blobs) struct blobs *blobs = NULL;

        packed->transfer->bad_mirror = seed % 2;
        read_at_random(packed, NULL, seed);
        read_at_random(packed, cache, seed);
        read_at_random(packed, cache, seed + 100);
        blobs = packed_open(packed, cache);
        assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
        for (unsigned i = 0; i < PACKED_SMALL_FILES; i++)
            assert_int_equal(packed_read_small(packed, blobs, i), 0);
        fake_transfer_forget(packed->transfer);
        read_at_random(packed, cache, seed + 200);
        blobs_free(blobs);
        blobs = packed_open(packed, cache);
        assert_true(blobs->cached);
        assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
        assert_int_equal(packed->transfer->counters.requests, 0);
    }
}

static void a_load_fetches_each_chunk_once(void **state)
{
    CLEANUP(free_packed) struct packed *packed = packed_new(1, CUT_AT_EXTENTS);
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, NULL);

    (void)state;
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
    assert_int_equal(packed_sent(packed), PACKED_SHARD);
}

static void small_chunks_share_requests(void **state)
{
    (void)state;
    for (enum packed_cut cut = CUT_SMALL; cut <= CUT_ENCRYPTED; cut++) {
        CLEANUP(free_packed) struct packed *packed = packed_new(7, cut);
        CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, NULL);

        fake_transfer_forget(packed->transfer);
        assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
        assert_true(packed->transfer->counters.requests < blobs->table->chunk_count / 4);
        assert_true(packed_sent(packed) < packed->pack_bytes + packed->pack_bytes / 25);
    }
}

static void compressed_packs_are_read_ahead_whole(void **state)
{
    (void)state;
    for (unsigned bad_mirror = 0; bad_mirror < 2; bad_mirror++) {
        CLEANUP(packed_remove_directory) char *directory = packed_directory();
        CLEANUP(free_packed) struct packed *packed = packed_new(11, CUT_HEAP);
        CLEANUP(free_cache)
        struct cache *cache = cache_open(&(struct cache_options){directory}, "s3://a");
        CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, cache);

        packed->transfer->bad_mirror = bad_mirror;
        fake_transfer_forget(packed->transfer);
        assert_int_equal(packed_read_ahead(packed, blobs, NULL), 0);
        assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
        assert_int_equal(packed->transfer->counters.requests,
                         (1 + bad_mirror) * (packed->objects.pack_count - 1));
        assert_int_equal(packed_sent(packed), (1 + bad_mirror) * packed->pack_bytes);
    }
}

/* A load trusts the cache, apart from checksums that can be matched on purpose. */
static void a_wrong_whole_pack_stays_out_of_the_cache(void **state)
{
    CLEANUP(packed_remove_directory) char *directory = packed_directory();
    CLEANUP(free_packed) struct packed *packed = packed_new(11, CUT_HEAP);
    CLEANUP(free_cache)
    struct cache *cache = cache_open(&(struct cache_options){directory}, "s3://a");
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, cache);
    CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};

    (void)state;
    packed->packs[0][100] ^= 1;
    assert_int_equal(packed_read_ahead(packed, blobs, NULL), 0);
    assert_int_equal(cache_entry_find(cache, &packed->objects.packs[0], &entry), 0);
    assert_false(cache_entry_has(&entry, 100, 1));
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), -EBADMSG);
    packed->packs[0][100] ^= 1;
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
}

static struct blobs *open_for_restore(struct packed *packed, struct cache *cache, bool is_signed)
{
    struct blobs *blobs = blobs_of_packs(packed->transfer, cache, &packed->objects, packed->key);

    blobs->is_signed = is_signed;
    assert_int_equal(blobs_prepare(blobs, BLOBS_RESTORE, NULL), 0);
    return blobs;
}

/* The bytes are forged so that they match the checksum of their extent. */
static void digests_are_skipped_only_if_they_vouch_for_nothing(void **state)
{
    (void)state;
    for (unsigned variant = 0; variant < 8; variant++) {
        const bool one_origin = variant & 1, is_signed = variant & 2, restores = variant & 4;
        CLEANUP(free_packed) struct packed *packed = packed_new(1, CUT_AT_EXTENTS);
        CLEANUP(free_blobs) struct blobs *blobs = NULL;
        const struct chunk *chunk;

        packed->transfer->one_origin = one_origin;
        blobs = restores ? open_for_restore(packed, NULL, is_signed) : packed_open(packed, NULL);
        chunk = chunk_table_find(blobs->table, "bulk/0")->chunks;
        packed->packs[chunk->pack][chunk->offset] = packed->shard[0] ^= 1;
        assert_int_equal(digest_bytes(packed->shard, PACKED_EXTENT, &packed->extents[0].digest), 0);
        assert_int_equal(packed_load(packed, blobs, NULL, NULL),
                         one_origin && !is_signed && restores ? 0 : -EBADMSG);
    }
}

static void checksums_find_what_a_trusted_store_damages(void **state)
{
    (void)state;
    for (enum packed_cut cut = CUT_ANYWHERE; cut <= CUT_HEAP; cut++) {
        CLEANUP(packed_remove_directory) char *directory = packed_directory();
        CLEANUP(free_packed) struct packed *packed = packed_new(5, cut);
        CLEANUP(free_cache)
        struct cache *cache = cache_open(&(struct cache_options){directory}, "s3://a");
        CLEANUP(free_blobs) struct blobs *cached = NULL, *uncached = NULL;

        packed->transfer->one_origin = packed->transfer->bad_mirror = true;
        uncached = open_for_restore(packed, NULL, false);
        assert_int_equal(packed_load(packed, uncached, NULL, NULL), 0);
        cached = open_for_restore(packed, cache, false);
        assert_int_equal(packed_read_ahead(packed, cached, NULL), 0);
        assert_int_equal(packed_load(packed, cached, NULL, NULL), 0);
        /* The cache is repaired. */
        packed->transfer->failure = "store-unreachable";
        assert_int_equal(packed_load(packed, cached, NULL, NULL), 0);
    }
}

static bool evict_from_page_cache(struct cache *cache, const struct object *pack)
{
    CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};

    if (cache_entry_find(cache, pack, &entry) < 0)
        return true;
    assert_int_equal(fdatasync(entry.fd), 0);
    assert_int_equal(posix_fadvise(entry.fd, 0, 0, POSIX_FADV_DONTNEED), 0);
    return !file_page_is_cached(entry.fd, 0);
}

static char *make_directory_on_disk(void)
{
    struct statfs fs;

    assert_int_equal(statfs("/var/tmp", &fs), 0);
    if (fs.f_type != EXT4_SUPER_MAGIC && fs.f_type != XFS_SUPER_MAGIC) {
        print_message("/var/tmp is neither ext4 nor XFS\n");
        skip();
    }
    return mkdtemp(text_copy("/var/tmp/stasis-cache-XXXXXX"));
}

static void a_slow_cache_still_serves_if_the_store_fails(void **state)
{
    CLEANUP(packed_remove_directory) char *directory = make_directory_on_disk();
    CLEANUP(free_packed) struct packed *packed = packed_new(3, CUT_COMPRESSED);
    CLEANUP(free_cache)
    struct cache *cache = cache_open(&(struct cache_options){directory}, "s3://a");
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, cache);
    bool is_cold = true;

    (void)state;
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
    ((struct pack_set *)blobs)->avoids_disk = true;
    for (size_t i = 0; i < packed->objects.pack_count; i++)
        is_cold &= evict_from_page_cache(cache, &packed->objects.packs[i]);
    assert_true(is_cold);
    fake_transfer_forget(packed->transfer);
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
    assert_true(packed_sent(packed) > packed->pack_bytes / 2);
    packed->transfer->failure = "store-unreachable";
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
}

static void a_large_table_comes_in_ranges(void **state)
{
    CLEANUP(free_packed) struct packed *packed = packed_new(8, CUT_TINY);
    CLEANUP(free_blobs) struct blobs *blobs = NULL;
    const uint64_t ranges = howmany(packed->objects.chunks.bytes, 256 << 10);

    (void)state;
    packed->transfer->bad_mirror = true;
    blobs = packed_open(packed, NULL);
    assert_true(ranges > 2);
    assert_int_equal(packed->transfer->counters.requests, 2 * (ranges + 1));
    packed->transfer->bad_mirror = false;
    assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
}

static void altered_or_swapped_chunks_are_refused(void **state)
{
    (void)state;
    for (enum packed_cut cut = CUT_SMALL; cut <= CUT_ENCRYPTED; cut++) {
        CLEANUP(free_packed) struct packed *packed = packed_new(9, cut);
        CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, NULL);
        CLEANUP(error_done) struct error error = ERROR_INIT;
        unsigned char *small = packed->packs[packed->objects.pack_count - 1];
        const struct chunk *first = blobs->table->files[1].chunks, *other = first;
        const struct chunk *middle = &blobs->table->chunks[blobs->table->chunk_count / 2];

        while (sha256_equal(&other->digest, &first->digest))
            other++;
        assert_int_equal(first->stored, other->stored);
        memcpy(small + first->offset, small + other->offset, first->stored);
        assert_int_equal(packed_read_small(packed, blobs, 0), -EBADMSG);
        packed->packs[middle->pack][middle->offset + middle->stored / 2] ^= 1;
        assert_int_equal(packed_load(packed, blobs, NULL, &error), -EBADMSG);
        assert_string_equal(error.code, "snapshot-damaged");
    }
}

static void the_manifest_needs_its_key(void **state)
{
    static const struct data_key wrong = {{9}};
    CLEANUP(free_packed) struct packed *packed = packed_new(10, CUT_ENCRYPTED);
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, NULL);
    CLEANUP(free_blobs)
    struct blobs *other = blobs_of_packs(packed->transfer, NULL, &packed->objects, &wrong);
    CLEANUP(close_blob) struct blob *blob = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    char text[100] = "";
    size_t length;

    (void)state;
    assert_int_equal(blob_open(blobs, SNAPSHOT_MANIFEST, &blob), 0);
    assert_int_equal(blob_read(blob, 0, text, sizeof text, &length), 0);
    assert_int_equal(length, strlen(PACKED_MANIFEST));
    assert_string_equal(text, PACKED_MANIFEST);
    assert_true(blobs_prepare(other, BLOBS_VERIFY, &error) < 0);
    assert_string_equal(error.code, "snapshot-damaged");
}

static void small_files_share_a_request(void **state)
{
    CLEANUP(free_packed) struct packed *packed = packed_new(2, CUT_AT_EXTENTS);
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, NULL);
    struct blob_io reads[PACKED_SMALL_FILES], *io;
    char data[PACKED_SMALL_FILES][PACKED_SMALL];
    struct blob_queue *queue;

    (void)state;
    fake_transfer_forget(packed->transfer);
    assert_int_equal(blobs->ops->queue_new(blobs, BLOB_CACHED, PACKED_SMALL_FILES, &queue), 0);
    for (size_t i = 0; i < PACKED_SMALL_FILES; i++) {
        CLEANUP(free_ptr) char *path = text_format("criu/%02zu", i);

        reads[i] = (struct blob_io){.length = PACKED_SMALL, .buffer = data[i]};
        assert_int_equal(blob_open(blobs, path, &reads[i].blob), 0);
        assert_int_equal(blobs->ops->read(queue, &reads[i]), BLOB_PENDING);
    }
    for (size_t i = 0; i < PACKED_SMALL_FILES; i++) {
        while (blobs->ops->complete(queue, true, &io) < 0)
            ;
        assert_memory_equal(io->buffer, packed->shard + (io - reads) * PACKED_EXTENT, PACKED_SMALL);
        blob_close(io->blob);
    }
    blobs->ops->queue_free(queue);
    assert_int_equal(packed->transfer->counters.requests, 1);
}

static void the_manifest_needs_no_table(void **state)
{
    CLEANUP(free_packed) struct packed *packed = packed_new(3, CUT_AT_EXTENTS);
    CLEANUP(free_blobs)
    struct blobs *blobs = blobs_of_packs(packed->transfer, NULL, &packed->objects, NULL);
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct manifest *manifest = NULL;
    struct blob *blob = NULL;

    (void)state;
    /* It is parsed, so it has matched manifest.sum. */
    assert_true(manifest_load(blobs, &manifest, &error) < 0);
    assert_string_equal(error.code, "snapshot-manifest");
    assert_int_equal(packed->transfer->counters.requests, 1);
    assert_int_equal(blob_open(blobs, "criu", &blob), -ENOENT);
    assert_int_equal(packed->transfer->counters.requests, 2);
}

static void what_stays_wrong_or_missing_is_damage(void **state)
{
    (void)state;
    for (int missing = 0; missing < 2; missing++) {
        CLEANUP(packed_remove_directory) char *directory = packed_directory();
        CLEANUP(free_packed) struct packed *packed = packed_new(4, CUT_AT_EXTENTS);
        CLEANUP(free_cache)
        struct cache *cache = cache_open(&(struct cache_options){directory}, "s3://a");
        CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, cache);
        CLEANUP(error_done) struct error error = ERROR_INIT;

        packed->packs[1][5] ^= 1;
        packed->packs[packed->objects.pack_count - 1][5] ^= 1;
        packed->transfer->objects[1].data = missing ? NULL : packed->packs[1];
        assert_int_equal(packed_load(packed, blobs, NULL, &error), -EBADMSG);
        assert_string_equal(error.code, "snapshot-damaged");
        assert_int_equal(packed_read_small(packed, blobs, 0), -EBADMSG);
        assert_int_equal(packed_read_small(packed, blobs, 1), 0);

        /* The wrong bytes have not entered the cache. */
        packed->packs[1][5] ^= 1;
        packed->transfer->objects[1].data = packed->packs[1];
        assert_int_equal(packed_load(packed, blobs, NULL, NULL), 0);
    }
}

static void a_damaged_table_is_damage(void **state)
{
    CLEANUP(free_packed) struct packed *packed = packed_new(5, CUT_AT_EXTENTS);
    CLEANUP(free_blobs)
    struct blobs *blobs = blobs_of_packs(packed->transfer, NULL, &packed->objects, NULL);
    CLEANUP(error_done) struct error error = ERROR_INIT;

    (void)state;
    ((char *)packed->table)[100] ^= 1;
    assert_true(blobs_prepare(blobs, BLOBS_VERIFY, &error) < 0);
    assert_string_equal(error.code, "snapshot-damaged");
}

static void refuse_damage(void *thread, const struct extent *extent, const struct error *problem)
{
    (void)thread;
    (void)extent;
    (void)problem;
    abort();
}

static void expect_denial(int result, struct error *error)
{
    assert_true(result < 0);
    assert_string_equal(error->code, "store-denied");
    error_done(error);
}

static void a_failure_of_the_store_keeps_its_code(void **state)
{
    CLEANUP(free_packed) struct packed *packed = packed_new(6, CUT_AT_EXTENTS);
    CLEANUP(free_blobs) struct blobs *blobs = packed_open(packed, NULL);
    CLEANUP(free_blobs)
    struct blobs *late = blobs_of_packs(packed->transfer, NULL, &packed->objects, NULL);
    struct error error = ERROR_INIT;
    struct manifest *manifest = NULL;

    (void)state;
    packed->transfer->failure = "store-denied";
    expect_denial(packed_load(packed, blobs, NULL, &error), &error);
    expect_denial(
        packed_load(packed, blobs, &(struct extent_sink){.damaged = refuse_damage}, &error),
        &error);
    expect_denial(blobs_report(blobs, "x", packed_read_small(packed, blobs, 0), &error), &error);
    expect_denial(manifest_load(late, &manifest, &error), &error);
    expect_denial(blobs_prepare(late, BLOBS_VERIFY, &error), &error);
    expect_denial(packed_load(packed, late, NULL, &error), &error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_range_of_any_cut_is_read),
        cmocka_unit_test(a_load_fetches_each_chunk_once),
        cmocka_unit_test(small_chunks_share_requests),
        cmocka_unit_test(compressed_packs_are_read_ahead_whole),
        cmocka_unit_test(a_wrong_whole_pack_stays_out_of_the_cache),
        cmocka_unit_test(digests_are_skipped_only_if_they_vouch_for_nothing),
        cmocka_unit_test(checksums_find_what_a_trusted_store_damages),
        cmocka_unit_test(a_slow_cache_still_serves_if_the_store_fails),
        cmocka_unit_test(a_large_table_comes_in_ranges),
        cmocka_unit_test(altered_or_swapped_chunks_are_refused),
        cmocka_unit_test(the_manifest_needs_its_key),
        cmocka_unit_test(small_files_share_a_request),
        cmocka_unit_test(the_manifest_needs_no_table),
        cmocka_unit_test(what_stays_wrong_or_missing_is_damage),
        cmocka_unit_test(a_damaged_table_is_damage),
        cmocka_unit_test(a_failure_of_the_store_keeps_its_code),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
