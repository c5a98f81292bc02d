/* SPDX-License-Identifier: Apache-2.0 */
/* From files to a table and packs, without a store: the steps of the pipeline, one after the other.
 * Each snapshot is read back from the packs, and compared with its file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/pack/write/naming.h"
#include "data/pack/write/plan.h"
#include "data/pack/write/range-queue.h"

#define KIB ((size_t)1 << 10)
#define MIB ((size_t)1 << 20)

enum { PACKS_MAXIMUM = 64, BYTES_MAXIMUM = 128 << 20 };

/* A snapshot with one shard, the one before it, and the packs of all. */
struct scene {
    char *path;
    int directory;
    char *data;
    size_t bytes;
    struct shard_stream *stream; /* NULL: the shard is in its file */
    uint64_t stream_memory;      /* 0: any */
    struct pack_encoding encoding;
    bool defers_packs; /* until all ranges are planned */

    struct range_queue *queue;
    struct pack_plan plan;
    uint64_t sent;
    unsigned recut;
    bool loses_packs;

    struct pack_layout layout;
    struct chunk_table table;
    struct object objects[PACKS_MAXIMUM];
    char *packs[PACKS_MAXIMUM];
    size_t pack_count;
};

static int create_scene(void **state)
{
    struct scene *scene = *state = allocate(sizeof *scene);

    scene->path = text_copy("/tmp/stasis-packing-XXXXXX");
    assert_non_null(mkdtemp(scene->path));
    scene->directory = scene->encoding.directory = open(scene->path, O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(mkdirat(scene->directory, "bulk", 0700), 0);
    scene->data = allocate(BYTES_MAXIMUM);
    scene->queue = range_queue_new();
    return 0;
}

static int remove_scene(void **state)
{
    struct scene *scene = *state;

    for (size_t i = 0; i < scene->pack_count; i++)
        free(scene->packs[i]);
    plan_done(&scene->plan);
    range_queue_free(scene->queue);
    shard_stream_free(scene->stream);
    chunk_table_done(&scene->table);
    pack_layout_done(&scene->layout);
    close_fd(&scene->directory);
    assert_int_equal(directory_remove_all(AT_FDCWD, scene->path), 0);
    free(scene->path);
    free(scene->data);
    free(scene);
    return 0;
}

/* Equal seeds give equal bytes, and 0 gives zeros. `mask` makes them compressible. */
static void append_masked(struct scene *scene, uint64_t seed, size_t length, uint64_t mask)
{
    uint64_t state = seed * 0x2545f4914f6cdd1dU;

    assert_true(scene->bytes + length <= BYTES_MAXIMUM);
    for (size_t i = 0; i < length; i += sizeof state) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        memcpy(scene->data + scene->bytes + i, &(uint64_t){state & mask}, sizeof state);
    }
    scene->bytes += length;
}

static void append_tensor(struct scene *scene, uint64_t seed, size_t length)
{
    append_masked(scene, seed, length, UINT64_MAX);
}

static void write_shard(const struct scene *scene)
{
    const int flags = O_WRONLY | O_CREAT | O_CLOEXEC | (scene->stream ? 0 : O_TRUNC);
    CLEANUP(close_fd) int fd = openat(scene->directory, "bulk/0", flags, 0600);

    assert_int_equal(file_write_all(fd, scene->data, scene->stream ? 0 : scene->bytes), 0);
}

static void keep_pack(struct scene *scene, const struct pending_pack *pending)
{
    CLEANUP(upload_body_done) struct upload_body body = UPLOAD_BODY_INIT;
    char *pack = allocate(pending->object.bytes);
    struct sha256 digest;
    size_t length = 0;

    assert_int_equal(pending_pack_open(pending, scene->directory, &body, NULL), 0);
    for (size_t i = 0; i < body.count; length += body.segments[i++].length) {
        const struct transfer_segment *segment = &body.segments[i];

        if (segment->fd >= 0)
            assert_int_equal(
                pread(segment->fd, pack + length, segment->length, (off_t)segment->offset),
                segment->length);
    }
    digest = sha256_of(pack, length);
    assert_int_equal(length, pending->object.bytes);
    assert_true(length <= pending->bound + sizeof(struct artifact_token));
    assert_true(sha256_equal(&digest, &pending->object.digest));
    assert_true(scene->pack_count < PACKS_MAXIMUM);
    scene->objects[scene->pack_count] = pending->object;
    scene->packs[scene->pack_count++] = pack;
    scene->sent += length;
}

/* All that are full are named together. */
static void encode_packs(struct scene *scene)
{
    CLEANUP(spool_done) struct spool spool = spool_for_threads(1, UINT64_MAX);
    struct pending_pack pending[SHA256_LANES], *batch[SHA256_LANES];
    size_t count = 0;

    for (; plan_next_pack(&scene->plan); count++) {
        struct spool_file *file;

        assert_true(count < SHA256_LANES);
        pending[count] = plan_take_pack(&scene->plan);
        batch[count] = &pending[count];
        assert_int_equal(spool_take(&spool, pending_pack_spool_bytes(batch[count]), &file, NULL),
                         1);
        assert_int_equal(pending_pack_encode(batch[count], &scene->encoding, file, NULL), 0);
        plan_record_pack(&scene->plan, batch[count]);
    }
    assert_int_equal(naming_digest_packs(batch, count, scene->directory, NULL), 0);
    for (size_t i = 0; i < count; i++) {
        plan_record_name(&scene->plan, batch[i]);
        keep_pack(scene, batch[i]);
        spool_return(&spool, batch[i]->spool);
        pending_pack_done(batch[i]);
    }
}

static void plan_ranges(struct scene *scene)
{
    CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(scene->encoding.key);

    for (struct input_range range; range_queue_next(scene->queue, &range); free(range.chunks)) {
        int r;

        range.chunk_size = plan_chunk_size(&scene->plan);
        do {
            assert_int_equal(chunker_cut_range(&range, scene->directory, coder, NULL), 0);
            r = plan_add(&scene->plan, &range, NULL);
            assert_in_range(r, 0, 1);
            scene->recut += (unsigned)r;
        } while (r > 0);
        if (!scene->defers_packs)
            encode_packs(scene);
    }
}

static void answer_for_store(struct scene *scene)
{
    for (size_t i = 0; i < scene->plan.wanted_count; i++)
        scene->plan.index.packs[scene->plan.wanted[i]].state =
            scene->loses_packs ? PACK_MISSING : PACK_SHARED;
}

static bool is_released(const struct scene *scene, uint64_t offset)
{
    return shard_stream_read(scene->stream, 0, -1, &(char){0}, 1, offset) == -ENODATA;
}

/* Passes the new bytes of the shard through a stream, a MiB at a time, whose blocks are soon used
 * again. Returns whether the plan has to wait for the store in the end. */
static bool stream_shard(struct scene *scene, bool store_answers)
{
    CLEANUP(close_fd) int fd = -1;
    int waits = 0;

    if (!scene->stream)
        scene->stream = shard_stream_new(&(struct stream_limits){
            .lead = 2 * INPUT_RANGE_BYTES,
            .maximum = scene->stream_memory ? scene->stream_memory : UINT64_MAX});
    write_shard(scene);
    fd = openat(scene->directory, "bulk/0", O_WRONLY | O_CLOEXEC);
    for (size_t done; (done = shard_stream_length(scene->stream, 0)) < scene->bytes;) {
        assert_int_equal(shard_stream_append(scene->stream, 0, fd, scene->data + done,
                                             MIN(MIB, scene->bytes - done), NULL),
                         0);
        assert_int_equal(range_queue_follow(scene->queue, scene->stream, NULL), 0);
        plan_ranges(scene);
        if (store_answers)
            answer_for_store(scene);
        waits = plan_settle(&scene->plan, NULL);
        assert_in_range(waits, 0, 1);
        plan_release(&scene->plan);
        encode_packs(scene);
    }
    return waits;
}

static struct snapshot_objects list_packs(const struct scene *scene)
{
    return (struct snapshot_objects){.packs = scene->layout.packs,
                                     .pack_count = scene->layout.pack_count};
}

static const char *find_pack(const struct scene *scene, const struct object *object)
{
    for (size_t i = 0; i < scene->pack_count; i++) {
        if (sha256_equal(&scene->objects[i].digest, &object->digest))
            return scene->packs[i];
    }
    abort();
}

static void expect_same_bytes(const struct scene *scene)
{
    CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(scene->encoding.key);
    CLEANUP(free_ptr) char *read = allocate(scene->bytes);

    assert_int_equal(scene->table.files->bytes, scene->bytes);
    for (size_t i = 0; i < scene->table.chunk_count; i++) {
        const struct chunk *chunk = &scene->table.chunks[i];

        if (chunk->form != CHUNK_ZERO)
            assert_int_equal(
                chunk_decode(coder, chunk,
                             find_pack(scene, &scene->layout.packs[chunk->pack]) + chunk->offset,
                             read + chunk->start, true),
                0);
    }
    assert_true(memcmp(read, scene->data, scene->bytes) == 0);
}

static void complete_snapshot(struct scene *scene)
{
    struct manifest_file file = {.path = "bulk/0", .bytes = scene->bytes, .shard = true};
    const struct manifest_file *shard = &file;
    const struct manifest manifest = {
        .files = &file, .file_count = 1, .shards = &shard, .shard_count = 1};
    struct snapshot_objects objects;

    write_shard(scene);
    assert_int_equal(range_queue_complete(scene->queue, &manifest, NULL), 0);
    plan_ranges(scene);
    assert_true(range_queue_is_exhausted(scene->queue));
    answer_for_store(scene);
    assert_int_equal(plan_finish(&scene->plan, NULL), 0);
    encode_packs(scene);
    chunk_table_done(&scene->table);
    pack_layout_done(&scene->layout);
    assert_int_equal(plan_make_table(&manifest, &scene->plan, &scene->layout, NULL), 0);
    objects = list_packs(scene);
    assert_int_equal(chunk_table_parse(scene->layout.table, scene->layout.table_bytes, &objects,
                                       &scene->table, NULL),
                     0);
    expect_same_bytes(scene);
}

static void begin_next_snapshot(struct scene *scene, bool shares)
{
    const struct snapshot_objects objects = list_packs(scene);

    plan_done(&scene->plan);
    range_queue_free(scene->queue);
    scene->queue = range_queue_new();
    shard_stream_free(STEAL_PTR(scene->stream));
    scene->bytes = scene->sent = 0;
    if (shares)
        assert_int_equal(chunk_index_add_table(&scene->plan.index, &scene->table, &objects), 0);
}

/* The sizes of the tensors of a layer of SmolLM2-135M. */
static void test_tensors_in_another_order_are_shared(void **state)
{
    static const size_t sizes[] = {663552, 221184, 221184, 663552, 1769472, 1769472, 1769472};
    static const struct data_key key = {{1}};
    struct scene *scene = *state;

    scene->encoding.key = &key;
    for (size_t i = 0; i < 28; i++)
        append_tensor(scene, i + 1, sizes[i % 7]);
    complete_snapshot(scene);
    assert_in_range(scene->bytes / scene->table.chunk_count, 32 * KIB, 48 * KIB);
    begin_next_snapshot(scene, true);
    for (size_t i = 28; i-- > 0;) {
        append_tensor(scene, 100 + i, 8 * (i + 1));
        append_tensor(scene, i + 1, sizes[i % 7]);
    }
    complete_snapshot(scene);
    assert_in_range(scene->sent, 1, scene->bytes / 10);
}

static void test_ranges_leave_no_cuts_of_their_own(void **state)
{
    struct scene *scene = *state;
    size_t count;

    append_tensor(scene, 1, 27 * MIB);
    complete_snapshot(scene);
    count = scene->table.chunk_count;
    begin_next_snapshot(scene, true);
    append_tensor(scene, 2, 24);
    append_tensor(scene, 1, 27 * MIB);
    complete_snapshot(scene);
    assert_int_equal(scene->table.chunk_count, count);
    assert_int_equal(scene->sent, scene->table.chunks->length);
    assert_int_equal(scene->recut, 0);
}

static void test_zeros_and_repetitions_are_not_stored(void **state)
{
    struct scene *scene = *state;

    append_tensor(scene, 1, 2 * MIB + 8);
    append_tensor(scene, 0, 9 * MIB);
    append_tensor(scene, 1, 2 * MIB + 8);
    append_tensor(scene, 0, 16 * KIB);
    append_tensor(scene, 2, MIB);
    complete_snapshot(scene);
    assert_in_range(scene->sent, 3 * MIB, 3 * MIB + 400 * KIB);
    assert_int_equal(scene->table.chunks[scene->table.chunk_count - 1].offset % 4096,
                     scene->table.chunks[scene->table.chunk_count - 1].start % 4096);
}

static void test_the_same_file_gives_the_same_packs_unless_they_are_salted(void **state)
{
    struct scene *scene = *state;

    scene->encoding.compression = COMPRESSION_ZSTD;
    for (int round = 0; round < 3; round++) {
        scene->encoding.salted = round == 2;
        begin_next_snapshot(scene, false);
        append_tensor(scene, 1, MIB);
        append_masked(scene, 2, 2 * MIB, 0x0f0f0f0f0f0f0f0f);
        complete_snapshot(scene);
        assert_true(scene->sent < 2 * MIB + 200 * KIB);
    }
    assert_int_equal(scene->pack_count, 3);
    assert_true(sha256_equal(&scene->objects[0].digest, &scene->objects[1].digest));
    assert_false(sha256_equal(&scene->objects[0].digest, &scene->objects[2].digest));
}

static void expect_nothing_shared(struct scene *scene, size_t length)
{
    append_tensor(scene, 1, 3 * MIB);
    complete_snapshot(scene);
    begin_next_snapshot(scene, true);
    append_tensor(scene, 2, 8);
    append_tensor(scene, 1, length);
    complete_snapshot(scene);
    assert_true(scene->plan.unpacked > length / 2);
    assert_true(scene->sent >= scene->bytes);
    for (size_t i = 0; i < scene->layout.pack_count; i++)
        assert_false(sha256_equal(&scene->layout.packs[i].digest, &scene->objects[0].digest));
}

static void test_a_pack_is_not_kept_for_a_small_part(void **state)
{
    expect_nothing_shared(*state, 700 * KIB);
}

static void test_the_chunks_of_a_missing_pack_are_sent(void **state)
{
    ((struct scene *)*state)->loses_packs = true;
    expect_nothing_shared(*state, 3 * MIB);
}

static void test_many_small_changes_do_not_scatter_the_reads(void **state)
{
    struct scene *scene = *state;
    size_t jumps = 0;

    append_tensor(scene, 1, 30 * MIB);
    complete_snapshot(scene);
    begin_next_snapshot(scene, true);
    append_tensor(scene, 1, 30 * MIB);
    for (size_t i = 0; i < scene->bytes; i += 200 * KIB)
        scene->data[i] ^= 1;
    complete_snapshot(scene);
    for (const struct chunk *chunk = scene->table.chunks + 1;
         chunk < scene->table.chunks + scene->table.chunk_count; chunk++)
        jumps += chunk->pack != chunk[-1].pack;
    assert_in_range(jumps, 30, 2 * (2 * 30 + 16) + 16);
}

static void test_a_stream_is_packed_while_it_grows(void **state)
{
    struct scene *scene = *state;

    append_tensor(scene, 1, 40 * MIB + 4 * KIB);
    assert_false(stream_shard(scene, true));
    assert_true(scene->sent > 20 * MIB);
    assert_true(is_released(scene, 20 * MIB));
    complete_snapshot(scene);
    assert_int_equal(scene->layout.pack_count, scene->pack_count);
    for (size_t i = 0; i < scene->table.chunk_count; i++)
        assert_int_equal(scene->table.chunks[i].offset % 4096, scene->table.chunks[i].start % 4096);
}

/* The second snapshot has `shared` bytes of the first one, a few new ones, and many zeros. */
static void prepare_sparse_successor(struct scene *scene, size_t shared)
{
    append_tensor(scene, 1, 3 * MIB);
    complete_snapshot(scene);
    begin_next_snapshot(scene, true);
    append_tensor(scene, 1, shared);
    append_tensor(scene, 2, 64 * KIB);
    append_tensor(scene, 0, 90 * MIB);
}

static void test_a_stream_keeps_shared_bytes_until_the_store_has_answered(void **state)
{
    struct scene *scene = *state;

    for (int loses = 0; loses < 2; loses++) {
        begin_next_snapshot(scene, false);
        scene->loses_packs = loses;
        prepare_sparse_successor(scene, 3 * MIB);
        assert_true(stream_shard(scene, false));
        assert_false(is_released(scene, 0));
        append_tensor(scene, 0, 2 * MIB);
        assert_false(stream_shard(scene, true));
        assert_true(is_released(scene, 70 * MIB));
        complete_snapshot(scene);
        assert_in_range(scene->sent, loses ? 3 * MIB : 1, loses ? 4 * MIB : 400 * KIB);
    }
}

static void test_a_stream_waits_a_while_for_more_of_a_pack(void **state)
{
    struct scene *scene = *state;

    for (size_t distance = 40 * MIB; distance <= 90 * MIB; distance += 50 * MIB) {
        begin_next_snapshot(scene, false);
        prepare_sparse_successor(scene, 600 * KIB);
        scene->bytes = distance;
        append_tensor(scene, 1, 3 * MIB);
        memmove(scene->data + distance, scene->data + distance + MIB, 2 * MIB);
        scene->bytes -= MIB;
        append_tensor(scene, 0, 12 * MIB);
        assert_false(stream_shard(scene, true));
        complete_snapshot(scene);
        if (distance < 64 * MIB)
            assert_in_range(scene->sent, 1, 400 * KIB);
        else
            assert_in_range(scene->sent, 600 * KIB, 1000 * KIB);
    }
}

static void test_the_manifest_must_have_what_was_streamed(void **state)
{
    struct scene *scene = *state;
    const struct manifest_file file = {.path = "bulk/0", .bytes = MIB, .shard = true};
    const struct manifest_file *shard = &file;
    const struct manifest manifest = {.shards = &shard, .shard_count = 1};

    append_tensor(scene, 1, 2 * MIB);
    assert_false(stream_shard(scene, true));
    assert_int_equal(range_queue_complete(scene->queue, &manifest, NULL), -EBADMSG);
}

/* The chunker reads a stream in place, except for the blocks that have gone to the file. */
static void test_a_stream_is_cut_like_a_file(void **state)
{
    static const uint64_t counts_before[] = {0, 2000000, 2750000}; /* for each size of chunks */
    struct scene *scene = *state;

    for (size_t round = 0; round < 3; round++) {
        CLEANUP(free_ptr) struct chunk *expected = NULL;
        size_t count = 0;

        for (size_t way = 0; way < 3; way++) {
            begin_next_snapshot(scene, false);
            scene->plan.chunk_count = counts_before[round];
            append_tensor(scene, 1, 5 * MIB + 8);
            append_tensor(scene, 0, 2 * MIB);
            append_tensor(scene, 2, 12 * MIB - 8);
            scene->stream_memory = way == 2 ? 12 * MIB : 0;
            if (way > 0) {
                assert_int_equal(unlinkat(scene->directory, "bulk/0", 0), 0);
                assert_false(stream_shard(scene, true));
            }
            complete_snapshot(scene);
            if (way == 0) {
                count = scene->table.chunk_count;
                expected = memcpy(allocate(count * sizeof *expected), scene->table.chunks,
                                  count * sizeof *expected);
            }
            assert_int_equal(scene->table.chunk_count, count);
            for (size_t i = 0; i < count; i++)
                assert_int_equal(scene->table.chunks[i].length, expected[i].length);
        }
    }
}

/* keep_pack() compares each digest. A pack begins with zeros if its first chunk is not aligned. */
static void test_packs_of_all_kinds_are_named_together(void **state)
{
    struct scene *scene = *state;

    scene->encoding.compression = COMPRESSION_LZ4;
    scene->defers_packs = true;
    append_tensor(scene, 1, 13 * MIB);
    append_masked(scene, 2, 10 * MIB, 0x0101010101010101);
    complete_snapshot(scene);
    assert_in_range(scene->pack_count, 6, SHA256_LANES);
}

static void test_a_batch_grows_and_leaves_room_in_the_spool(void **state)
{
    (void)state;
    assert_int_equal(naming_batch_size(0, SPOOL_FILES_MAXIMUM), 1);
    assert_int_equal(naming_batch_size(5, SPOOL_FILES_MAXIMUM), MIN(4, sha256_lanes()));
    assert_int_equal(naming_batch_size(1000, SPOOL_FILES_SCARCE), 1);
    assert_int_equal(naming_batch_size(1000, 16), MIN(4, sha256_lanes()));
    assert_int_equal(naming_batch_size(1000, spool_for_threads(1, UINT64_MAX).wanted),
                     sha256_lanes());
}

static void test_a_descriptor_of_the_spool_can_only_read(void **state)
{
    CLEANUP(spool_done) struct spool spool = spool_for_threads(1, UINT64_MAX);
    struct spool_file *file;
    char text[4];

    (void)state;
    assert_int_equal(spool_take(&spool, MIB, &file, NULL), 1);
    assert_int_equal(spool_file_write(file, "one", sizeof text, 0), 0);
    assert_int_equal(file_write_at(file->fd, "two", sizeof text, 0), -EPERM);
    assert_int_equal(ftruncate(file->fd, 0), -1);
    assert_int_equal(fallocate(file->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, MIB), -1);
    assert_ptr_equal(mmap(NULL, MIB, PROT_WRITE, MAP_SHARED, file->fd, 0), MAP_FAILED);
    assert_int_equal(file_read_at(file->fd, text, sizeof text, 0), 0);
    assert_string_equal(text, "one");
    assert_int_equal(spool_file_write(file, "two", sizeof text, MIB), -EFBIG);
    spool_return(&spool, file);

    assert_int_equal(spool_take(&spool, MIB + sizeof text, &file, NULL), 1);
    assert_int_equal(spool_file_write(file, "two", sizeof text, MIB), 0);
    assert_int_equal(spool.count, 1);
    spool_return(&spool, file);
}

static void test_chunks_grow_in_a_large_snapshot(void **state)
{
    struct scene *scene = *state;
    const struct chunk *chunk;

    append_tensor(scene, 1, 19 * MIB);
    scene->plan.chunk_count = 2000000 - 1;
    complete_snapshot(scene);
    assert_in_range(scene->table.chunk_count, 170, 280);
    assert_int_equal(scene->recut, 1);
    begin_next_snapshot(scene, false);
    append_tensor(scene, 1, 19 * MIB);
    scene->plan.chunk_count = 2750000;
    complete_snapshot(scene);
    chunk = scene->table.chunks;
    assert_int_equal(chunk->length, CHUNK_BYTES_MAXIMUM);
    assert_int_equal(scene->table.chunk_count, 5);
}

/* No file is read: each chunk gets a digest that follows from its position. */
static void test_two_terabytes_fit_into_an_artifact(void **state)
{
    struct scene *scene = *state;
    const struct pack_input input = {0};
    const uint64_t total = 2 * MIB * MIB;
    uint64_t largest = 0;
    size_t count = 0;

    for (uint64_t start = 0; start < total; start += CHUNK_BYTES_MAXIMUM) {
        struct chunk chunk = {.start = start, .length = CHUNK_BYTES_MAXIMUM, .form = CHUNK_PLAIN};
        struct input_range range = {
            .input = &input, .left = total - start, .chunks = &chunk, .count = 1};

        memcpy(chunk.digest.bytes, &start, sizeof start);
        assert_int_equal(plan_add(&scene->plan, &range, NULL), 0);
        for (; plan_next_pack(&scene->plan); count++) {
            CLEANUP(pending_pack_done) struct pending_pack pending = plan_take_pack(&scene->plan);

            largest = MAX(largest, pending.bound);
        }
    }
    assert_in_range(largest, PACK_BYTES_MAXIMUM - CHUNK_BYTES_MAXIMUM, PACK_BYTES_MAXIMUM);
    assert_in_range(count, 8192, 14000);
}

#define WITH_SCENE(test) cmocka_unit_test_setup_teardown(test, create_scene, remove_scene)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_SCENE(test_tensors_in_another_order_are_shared),
        WITH_SCENE(test_ranges_leave_no_cuts_of_their_own),
        WITH_SCENE(test_zeros_and_repetitions_are_not_stored),
        WITH_SCENE(test_the_same_file_gives_the_same_packs_unless_they_are_salted),
        WITH_SCENE(test_a_pack_is_not_kept_for_a_small_part),
        WITH_SCENE(test_the_chunks_of_a_missing_pack_are_sent),
        WITH_SCENE(test_many_small_changes_do_not_scatter_the_reads),
        WITH_SCENE(test_a_stream_is_packed_while_it_grows),
        WITH_SCENE(test_a_stream_keeps_shared_bytes_until_the_store_has_answered),
        WITH_SCENE(test_a_stream_waits_a_while_for_more_of_a_pack),
        WITH_SCENE(test_the_manifest_must_have_what_was_streamed),
        WITH_SCENE(test_a_stream_is_cut_like_a_file),
        WITH_SCENE(test_packs_of_all_kinds_are_named_together),
        cmocka_unit_test(test_a_batch_grows_and_leaves_room_in_the_spool),
        cmocka_unit_test(test_a_descriptor_of_the_spool_can_only_read),
        WITH_SCENE(test_chunks_grow_in_a_large_snapshot),
        WITH_SCENE(test_two_terabytes_fit_into_an_artifact),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
