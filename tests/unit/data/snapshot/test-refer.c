/* SPDX-License-Identifier: Apache-2.0 */
/* Saves memory with weights, replaces them with references, and loads every byte again. Most cases
 * run twice: with a search in the shards, and with a filter before a stream. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/bulk/load.h"
#include "data/bulk/sink.h"
#include "data/model/filter.h"
#include "data/model/refer.h"
#include "data/pack/write/stream.h"
#include "data/snapshot/models.h"
#include "fixture.h"

enum { PAGE = EXTENT_ALIGNMENT, MEMORY = 4 << 20, HEADER = 1001, TENSORS = 4, FILES = 3 };
enum { TENSOR = 600008, FILE_BYTES = HEADER + TENSORS * TENSOR };

static char contents[FILES][FILE_BYTES], memory[MEMORY], loaded[MEMORY];
static struct tensor_range tensors[TENSORS];
static struct model_file files[FILES];
static const struct model_set set = {files, FILES};
static char *root;
static struct snapshot_writer *writer;
static struct snapshot *snapshot;
static bool filters;
static struct shard_stream *stream;
static struct model_filter *filter;
static uint64_t expected; /* bytes of the whole pages within tensors */

static char *tensor_at(size_t file, size_t number)
{
    return contents[file] + tensors[number].offset;
}

/* Half of the bits are zero, so that Zstandard has an effect. */
static void fill_compressible(char *data, size_t length, uint64_t seed)
{
    fixture_fill(data, length, seed);
    for (size_t i = 0; i < length; i++)
        data[i] &= 0xf;
}

static int set_up_models(void **state)
{
    (void)state;
    root = fixture_root();
    for (size_t i = 0; i < TENSORS; i++)
        tensors[i] = (struct tensor_range){HEADER + i * TENSOR, TENSOR};
    for (size_t i = 0; i < FILES; i++) {
        char *path = text_format("%s/%zu.safetensors", root, i);

        files[i] = (struct model_file){path, open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600),
                                       FILE_BYTES, tensors, TENSORS};
        fill_compressible(contents[i], FILE_BYTES, i + 1);
    }
    fill_compressible(memory, MEMORY, 99);
    expected = 0;
    return 0;
}

static int set_up_filter(void **state)
{
    filters = true;
    return set_up_models(state);
}

static int tear_down_models(void **state)
{
    (void)state;
    snapshot_free(STEAL_PTR(snapshot));
    snapshot_writer_free(STEAL_PTR(writer));
    model_filter_free(STEAL_PTR(filter));
    shard_stream_free(STEAL_PTR(stream));
    filters = false;
    for (size_t i = 0; i < FILES; i++) {
        close_fd(&files[i].fd);
        free(files[i].path);
    }
    fixture_root_remove(root);
    return 0;
}

static void copy_to_memory(size_t address, const char *data, size_t length)
{
    memcpy(memory + address, data, length);
    expected += ((address + length) / PAGE - (address + PAGE - 1) / PAGE) * PAGE;
}

static struct extent identify_memory(void *kind, size_t object)
{
    (void)object;
    return (struct extent){.kind = *(uint8_t *)kind, .owner = 7};
}

static int read_test_memory(void *context, struct copy_request *request)
{
    (void)context;
    memcpy(request->buffer, memory + request->offset, request->length);
    return 0;
}

static void install_filter(struct bulk_writer *bulk)
{
    model_filter_free(STEAL_PTR(filter));
    shard_stream_free(stream);
    stream = shard_stream_new(&(struct stream_limits){.lead = UINT64_MAX, .maximum = UINT64_MAX});
    assert_int_equal(model_filter_new(&set, &filter, NULL), 0);
    bulk_writer_set_stream(bulk, stream);
    bulk_writer_set_matcher(bulk, model_filter_matcher(filter));
}

/* The shards of a stream go into their files, instead of to a store. */
static int finish_references(struct found_weights *ret_weights, struct error *error)
{
    struct bulk_writer *bulk;
    int r;

    if (!filters)
        return snapshot_writer_refer(writer, &set, NULL, ret_weights, error);
    assert_int_equal(snapshot_writer_begin_bulk(writer, &bulk, NULL), 0);
    bulk_writer_set_stream(bulk, stream);
    r = model_filter_finish(filter, bulk, NULL, ret_weights, error);
    for (unsigned shard = 0; shard < MANIFEST_SHARDS_MAXIMUM; shard++) {
        const uint64_t length = shard_stream_length(stream, shard);

        assert_int_equal(shard_stream_read(stream, shard, -1, loaded, length, 0), 0);
        if (length > 0)
            assert_int_equal(file_write_at(bulk_writer_shard(bulk, shard), loaded, length, 0), 0);
    }
    return r;
}

static struct bulk_writer *save_test_memory(uint8_t kind, enum compression compression,
                                            size_t extent_bytes)
{
    static const struct copy_endpoint_ops source = {.submit = read_test_memory};
    CLEANUP(free_bulk_sink) struct bulk_sink *sink = NULL;
    struct copy_job job = {.sizes = &(uint64_t){MEMORY},
                           .count = 1,
                           .source.ops = &source,
                           .buffers.size = extent_bytes,
                           .threads = 1};
    struct bulk_writer *bulk;

    for (size_t i = 0; i < FILES; i++)
        assert_int_equal(file_write_at(files[i].fd, contents[i], FILE_BYTES, 0), 0);
    snapshot_writer_free(STEAL_PTR(writer));
    assert_int_equal(store_begin(fixture_store(root), "a", NULL, &writer, NULL), 0);
    snapshot_writer_set_compression(writer, compression);
    assert_int_equal(snapshot_writer_begin_bulk(writer, &bulk, NULL), 0);
    if (filters)
        install_filter(bulk);
    assert_int_equal(bulk_sink_new(bulk, 1, identify_memory, &kind, &sink, NULL), 0);
    job.sink = bulk_sink_endpoint(sink, BULK_OMITS_ZEROS);
    assert_int_equal(copy_run(&job, NULL), 0);
    assert_int_equal(bulk_sink_register(sink, MEMORY, NULL), 0);
    return bulk;
}

static int keep_loaded_extent(void *thread, const struct extent *extent, const void *data,
                              struct error *error)
{
    (void)thread;
    (void)error;
    if (data)
        memcpy(loaded + extent->start, data, extent->length);
    else
        memset(loaded + extent->start, 0, extent->length);
    return 0;
}

static void assert_memory_is_restored(int format)
{
    const struct bulk_load load = {.sink.write = keep_loaded_extent, .threads = 1};
    CLEANUP(close_fd) int top = open("/", O_PATH | O_CLOEXEC);
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    json_t *manifest = json_object();
    struct helper *helper;

    assert_int_equal(snapshot_writer_publish(writer, manifest, NULL), 0);
    json_decref(manifest);
    snapshot_writer_free(STEAL_PTR(writer));
    snapshot_free(STEAL_PTR(snapshot));
    assert_int_equal(snapshot_open(fixture_store(root), "a", SNAPSHOT_RESTORE, &snapshot, NULL), 0);
    assert_int_equal(json_integer_value(json_object_get(snapshot_manifest(snapshot), "format")),
                     format);
    if (format == MANIFEST_FORMAT_MODELS) {
        const struct file_opener opener = {.root = top, .user_namespace = -1};

        assert_int_equal(snapshot_open_models(snapshot, &opener, NULL), 0);
        assert_int_equal(snapshot_check_models_start(snapshot, &helper, NULL), 0);
        assert_int_equal(helper_finish(helper, NULL, NULL), 0);
        helper_free(helper);
    }
    assert_int_equal(snapshot_open_bulk(snapshot, &bulk, NULL), 0);
    memset(loaded, 0xff, MEMORY);
    assert_int_equal(bulk_load(bulk, &load, NULL), 0);
    assert_int_equal(memcmp(loaded, memory, MEMORY), 0);
}

static void assert_referred(uint64_t referred)
{
    struct found_weights weights = {1, 1};

    assert_int_equal(finish_references(&weights, NULL), 0);
    assert_int_equal(weights.found, expected);
    assert_int_equal(weights.referred, referred);
    assert_memory_is_restored(referred ? MANIFEST_FORMAT_MODELS : MANIFEST_FORMAT_BULK);
}

static void assert_expected_is_found(void)
{
    assert_referred(expected);
}

/* A filter can't go back to the pieces before the first window that it recognizes. */
static void assert_all_behind_windows_is_found(void)
{
    struct found_weights weights = {0};

    assert_int_equal(finish_references(&weights, NULL), 0);
    assert_in_range(weights.found, filters ? expected - (128 << 10) : expected, expected);
    assert_int_equal(weights.referred, weights.found);
    expected = weights.found;
    assert_memory_is_restored(MANIFEST_FORMAT_MODELS);
}

static void test_tensors_are_found_in_every_kind_of_memory(void **state)
{
    const uint8_t kinds[] = {EXTENT_PROCESS, EXTENT_SHARED, EXTENT_FORKED, EXTENT_DEVICE};
    uint64_t random = 1;

    (void)state;
    for (size_t i = 0; i < sizeof kinds; i++) {
        const size_t address = fixture_random(&random) % 20000 * 8;

        fill_compressible(memory, MEMORY, 100 + i);
        expected = 0;
        /* Three that are joined, a second copy of one, and a slice. */
        copy_to_memory(address, tensor_at(2, 3), TENSOR);
        copy_to_memory(address + TENSOR, tensor_at(1, 0), TENSOR);
        copy_to_memory(address + (size_t)2 * TENSOR, tensor_at(2, 1), TENSOR);
        copy_to_memory(address + 2000000, tensor_at(2, 3), TENSOR);
        copy_to_memory(address + 2700000, tensor_at(1, 2) + 200000, 200000);
        copy_to_memory(address + 2905000, tensor_at(1, 3), TENSOR);
        memset(memory + MEMORY - (512 << 10), 0, 256 << 10);
        save_test_memory(kinds[i], i % 2 ? COMPRESSION_ZSTD : COMPRESSION_NONE,
                         (size_t)64 << 10 << 2 * i);
        assert_all_behind_windows_is_found();
        assert_true(snapshot_bytes(snapshot) < (MEMORY - expected) / (i % 2 ? 3 : 2) * 2);
        assert_int_equal(snapshot_contents(snapshot)->model_count, 2);
    }
}

static void test_a_changed_byte_costs_its_page(void **state)
{
    const size_t changed[] = {0, 300000, TENSOR / PAGE * PAGE - 1};

    (void)state;
    copy_to_memory(0, tensor_at(0, 1), (size_t)3 * TENSOR);
    for (size_t i = 0; i < sizeof changed / sizeof changed[0]; i++) {
        memory[changed[i]] ^= 1;
        expected -= PAGE;
    }
    save_test_memory(EXTENT_PROCESS, COMPRESSION_NONE, 0);
    assert_expected_is_found();
}

static void test_tensors_may_begin_alike(void **state)
{
    (void)state;
    memset(tensor_at(0, 0), 1, 20000);
    for (size_t i = 1; i < TENSORS; i++) {
        memcpy(tensor_at(0, i), tensor_at(i % 2, 0), 20000);
        copy_to_memory(i * 1000000, tensor_at(0, i), TENSOR);
    }
    save_test_memory(EXTENT_PROCESS, COMPRESSION_NONE, 0);
    assert_all_behind_windows_is_found();
}

static void test_a_whole_file_is_found_across_its_tensors(void **state)
{
    (void)state;
    copy_to_memory((size_t)2 * PAGE - HEADER, contents[1], FILE_BYTES);
    save_test_memory(EXTENT_SHARED, COMPRESSION_NONE, MEMORY);
    assert_expected_is_found();
}

static void test_a_file_is_referred_to_only_if_it_pays(void **state)
{
    uint64_t of_first;

    (void)state;
    copy_to_memory(0, tensor_at(1, 0), (size_t)3 * TENSOR);
    of_first = expected;
    copy_to_memory(2 << 20, tensor_at(0, 0), (size_t)2 * TENSOR);
    save_test_memory(EXTENT_DEVICE, COMPRESSION_NONE, 0);
    assert_referred(of_first);
    assert_int_equal(snapshot_contents(snapshot)->model_count, 1);

    fill_compressible(memory, MEMORY, 99);
    expected = 0;
    files[2].bytes = HEADER + 100000; /* all of a small file, such as an adapter */
    files[2].tensors = &(struct tensor_range){HEADER, 100000};
    files[2].tensor_count = 1;
    copy_to_memory(0, tensor_at(2, 0), 100000);
    save_test_memory(EXTENT_DEVICE, COMPRESSION_NONE, 0);
    assert_referred(0);
}

static void test_the_loaded_one_of_two_forms_is_referred_to(void **state)
{
    char *consolidated = text_format("%s/consolidated.safetensors", root);

    (void)state;
    assert_int_equal(rename(files[0].path, consolidated), 0);
    free(files[0].path);
    files[0].path = consolidated;
    memcpy(tensor_at(1, 0), tensor_at(0, 0), (size_t)3 * TENSOR);
    for (size_t i = 0; i < 2; i++) {
        expected = 0;
        copy_to_memory(0, tensor_at(i, 0), (size_t)TENSORS * TENSOR);
        save_test_memory(EXTENT_DEVICE, COMPRESSION_NONE, 0);
        assert_expected_is_found();
        assert_int_equal(snapshot_contents(snapshot)->model_count, 1);
        assert_string_equal(snapshot_contents(snapshot)->models[0].path, files[i].path);
    }
}

static void test_other_data_keeps_its_format(void **state)
{
    struct bulk_writer *bulk;

    (void)state;
    save_test_memory(EXTENT_PROCESS, COMPRESSION_NONE, 0);
    assert_expected_is_found();
    memcpy(memory, tensor_at(0, 0), TENSOR);
    save_test_memory(EXTENT_FILE, COMPRESSION_NONE, 0);
    assert_expected_is_found();
    bulk = save_test_memory(EXTENT_DEVICE, COMPRESSION_NONE, 0);
    fixture_file(snapshot_writer_directory(writer), "shard", PAGE, 1);
    assert_int_equal(bulk_writer_adopt(bulk, snapshot_writer_directory(writer), "shard", NULL), 1);
    assert_expected_is_found();
}

static void test_weights_stay_if_their_file_changes(void **state)
{
    (void)state;
    memcpy(memory, tensor_at(0, 0), (size_t)3 * TENSOR);
    for (off_t change = -1; change <= 1; change += 2) {
        CLEANUP(error_done) struct error error = ERROR_INIT;
        struct found_weights found;

        save_test_memory(EXTENT_PROCESS, COMPRESSION_NONE, 0);
        assert_int_equal(ftruncate(files[0].fd, FILE_BYTES + change), 0);
        assert_true(finish_references(&found, &error) < 0);
        assert_string_equal(error.code, "model-changed");
        assert_non_null(strstr(error.message, files[0].path));
        assert_memory_is_restored(MANIFEST_FORMAT_BULK);
    }
}

static void test_a_filter_stores_no_weights(void **state)
{
    (void)state;
    copy_to_memory(0, tensor_at(0, 0), (size_t)TENSORS * TENSOR);
    save_test_memory(EXTENT_DEVICE, COMPRESSION_NONE, 0);
    assert_int_equal(shard_stream_bytes(stream), MEMORY - expected);
    assert_expected_is_found();
    assert_int_equal(shard_stream_bytes(stream), MEMORY - expected);
}

/* The memory of the source is not looked at again. */
static void test_a_filter_fails_if_its_weights_are_gone(void **state)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct found_weights found;

    (void)state;
    memcpy(memory, tensor_at(0, 0), (size_t)3 * TENSOR);
    save_test_memory(EXTENT_PROCESS, COMPRESSION_NONE, 0);
    assert_int_equal(file_write_at(files[0].fd, "\xff", 1, TENSOR), 0);
    assert_int_equal(ftruncate(files[0].fd, FILE_BYTES + 1), 0);
    assert_true(finish_references(&found, &error) < 0);
    assert_string_equal(error.code, "model-unreadable");
    assert_non_null(strstr(error.message, files[0].path));
}

static void test_a_filter_refers_to_one_of_two_forms(void **state)
{
    char *consolidated = text_format("%s/consolidated.safetensors", root);

    (void)state;
    assert_int_equal(rename(files[0].path, consolidated), 0);
    free(files[0].path);
    files[0].path = consolidated;
    memcpy(tensor_at(1, 0), tensor_at(0, 0), (size_t)3 * TENSOR);
    copy_to_memory(0, tensor_at(1, 0), (size_t)TENSORS * TENSOR);
    save_test_memory(EXTENT_DEVICE, COMPRESSION_NONE, 0);
    assert_expected_is_found();
    assert_int_equal(snapshot_contents(snapshot)->model_count, 1);
    assert_string_equal(snapshot_contents(snapshot)->models[0].path, files[1].path);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up_models, tear_down_models)
#define FILTERED(name)                                                  \
    {                                                                   \
        "filtered: " #name, name, set_up_filter, tear_down_models, NULL \
    }

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_tensors_are_found_in_every_kind_of_memory),
        TEST(test_a_changed_byte_costs_its_page),
        TEST(test_tensors_may_begin_alike),
        TEST(test_a_whole_file_is_found_across_its_tensors),
        TEST(test_a_file_is_referred_to_only_if_it_pays),
        TEST(test_the_loaded_one_of_two_forms_is_referred_to),
        TEST(test_other_data_keeps_its_format),
        TEST(test_weights_stay_if_their_file_changes),
        FILTERED(test_tensors_are_found_in_every_kind_of_memory),
        FILTERED(test_a_changed_byte_costs_its_page),
        FILTERED(test_tensors_may_begin_alike),
        FILTERED(test_a_whole_file_is_found_across_its_tensors),
        FILTERED(test_a_file_is_referred_to_only_if_it_pays),
        FILTERED(test_weights_stay_if_their_file_changes),
        FILTERED(test_a_filter_stores_no_weights),
        FILTERED(test_a_filter_fails_if_its_weights_are_gone),
        FILTERED(test_a_filter_refers_to_one_of_two_forms),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
