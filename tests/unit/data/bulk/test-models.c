/* SPDX-License-Identifier: Apache-2.0 */
/* Loads extents that refer to a model file, at offsets that are not aligned. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "data/blob/file.h"
#include "data/bulk/load.h"
#include "data/bulk/model-files.h"
#include "data/bulk/model-rest.h"
#include "fixture.h"

enum { LENGTH = 256 << 10, COUNT = 4, HEADER = 1001, GAP = 77 };
enum { BYTES = HEADER + COUNT * LENGTH + GAP };

/* Two neighbours, a gap, and two that reach the end of the file. */
static const uint64_t offsets[COUNT] = {HEADER, HEADER + LENGTH, BYTES - 2 * LENGTH,
                                        BYTES - LENGTH};
static char file[BYTES], memory[COUNT * LENGTH];
static _Alignas(EXTENT_ALIGNMENT) char sink_memory[LENGTH];
static struct extent extents[COUNT];
static struct manifest_model model;
static struct model_files *models;
static struct bulk bulk;

static int write_to_memory(void *thread, const struct extent *extent, const void *data,
                           struct error *error)
{
    (void)thread;
    (void)error;
    memcpy(memory + extent->start, data, extent->length);
    return 0;
}

static int provide_sink_memory(void *thread, void **ret_buffer, struct error *error)
{
    (void)thread;
    (void)error;
    *ret_buffer = sink_memory;
    return 0;
}

static int make_model(void **state)
{
    char path[] = "/var/tmp/stasis-model-XXXXXX";
    const int fd = mkostemp(path, O_CLOEXEC);
    uint64_t random = 1;

    (void)state;
    assert_int_equal(unlink(path), 0);
    for (size_t i = 0; i < BYTES; i++)
        file[i] = (char)fixture_random(&random);
    assert_int_equal(file_write_at(fd, file, BYTES, 0), 0);
    for (size_t i = 0; i < COUNT; i++) {
        extents[i] = (struct extent){.start = i * LENGTH,
                                     .length = LENGTH,
                                     .offset = offsets[i],
                                     .stored = LENGTH,
                                     .form = EXTENT_MODEL};
        assert_int_equal(digest_bytes(file + offsets[i], LENGTH, &extents[i].digest), 0);
    }
    assert_int_equal(model_rest_digest(extents, COUNT, 0, fd, BYTES, 1, &model.rest, NULL), 0);
    models = model_files_new();
    model_files_add(models, fd, BYTES, "/models/a.gguf");
    bulk = (struct bulk){
        .index = {extents, COUNT, {.model_count = 1}}, .blobs = models->blobs, .models = models};
    return 0;
}

static int free_model(void **state)
{
    (void)state;
    model_files_free(models);
    return 0;
}

static void test_weights_arrive(void **state)
{
    (void)state;
    for (unsigned way = 0; way < 8; way++) {
        const struct bulk_load load = {
            .sink = {.buffer = way & 1 ? provide_sink_memory : NULL, .write = write_to_memory},
            .access = way & 2 ? BLOB_QUEUED : BLOB_DIRECT,
            .threads = 1};

        if (way & 4) {
            assert_int_equal(fsync(models->files[0]->fd), 0);
            (void)posix_fadvise(models->files[0]->fd, 0, 0, POSIX_FADV_DONTNEED);
        }
        memset(memory, 0, sizeof memory);
        assert_int_equal(bulk_load(&bulk, &load, NULL), 0);
        for (size_t i = 0; i < COUNT; i++)
            assert_memory_equal(memory + i * LENGTH, file + offsets[i], LENGTH);
    }
}

static void assert_model_is_refused(const char *code)
{
    const struct bulk_load load = {.sink.write = write_to_memory, .threads = 1};
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (bulk_load(&bulk, &load, &error) == 0)
        assert_true(model_files_check_rest(models, &(struct manifest){.models = &model},
                                           &bulk.index, &error) < 0);
    assert_string_equal(error.code, code);
    assert_true(!bulk.models || strstr(error.message, "/models/a.gguf"));
}

static void test_every_change_is_refused(void **state)
{
    const uint64_t changed[] = {
        0, HEADER - 1, HEADER, offsets[1], offsets[2] - GAP, offsets[2] - 1, offsets[2], BYTES - 1};
    const int fd = models->files[0]->fd;

    (void)state;
    assert_int_equal(
        model_files_check_rest(models, &(struct manifest){.models = &model}, &bulk.index, NULL), 0);
    for (size_t i = 0; i < sizeof changed / sizeof changed[0]; i++) {
        assert_int_equal(file_write_at(fd, &(char){(char)~file[changed[i]]}, 1, changed[i]), 0);
        assert_model_is_refused("model-changed");
        assert_int_equal(file_write_at(fd, file + changed[i], 1, changed[i]), 0);
    }
    assert_int_equal(ftruncate(fd, BYTES - 1), 0);
    assert_model_is_refused("model-changed");
    bulk.models = NULL;
    assert_model_is_refused("model-missing");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_weights_arrive, make_model, free_model),
        cmocka_unit_test_setup_teardown(test_every_change_is_refused, make_model, free_model),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
