/* SPDX-License-Identifier: Apache-2.0 */
/* Each range ends with its own extent, so that none is lost between the threads that save
 * memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "data/bulk/bulk.h"
#include "fixture.h"
#include "host/memory/save.h"

enum { PAGE = 4096, RANGES = 20000 };

static json_t *save_to(int directory, const struct memory_selection *selection)
{
    CLEANUP(free_memory_save) struct memory_save *save = NULL;
    CLEANUP(free_bulk_writer) struct bulk_writer *bulk = NULL;
    struct error error = ERROR_INIT;

    assert_int_equal(bulk_writer_new(directory, &bulk, NULL), 0);
    assert_int_equal(memory_save_start(selection, bulk, NULL, &save, NULL), 0);
    if (memory_save_finish(save, NULL, &error) < 0)
        fail_msg("%s", error.message);
    assert_int_equal(bulk_writer_finish(bulk, NULL), 0);
    return bulk_writer_json(bulk);
}

static json_t *save_ranges(const struct memory_selection *selection)
{
    char path[] = "/tmp/stasis-save.XXXXXX";
    json_t *described;
    int directory;

    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    described = save_to(directory, selection);
    (void)close(directory);
    assert_int_equal(directory_remove_all(AT_FDCWD, path), 0);
    return described;
}

static void each_range_is_registered(void **state)
{
    struct memory_range *ranges = calloc(RANGES, sizeof *ranges);
    struct memory_selection selection = {
        .ranges = ranges, .count = RANGES, .bytes = (uint64_t)RANGES * PAGE};
    char *memory = aligned_alloc(PAGE, (size_t)RANGES * PAGE);
    json_t *described;

    (void)state;
    assert_true(ranges && memory);
    memset(memory, 7, (size_t)RANGES * PAGE);
    for (size_t i = 0; i < RANGES; i++)
        ranges[i] = (struct memory_range){
            .pid = getpid(), .inner = 1, .start = (uintptr_t)memory + i * PAGE, .length = PAGE};
    described = save_ranges(&selection);
    assert_int_equal(json_integer_value(json_object_get(described, "extents")), RANGES);
    json_decref(described);
    free(memory);
    free(ranges);
}

static void no_range_makes_an_empty_index(void **state)
{
    const struct memory_selection selection = MEMORY_SELECTION_INIT;
    json_t *described = save_ranges(&selection);

    (void)state;
    assert_int_equal(json_integer_value(json_object_get(described, "extents")), 0);
    json_decref(described);
}

/* Fills a part of the memory with random bytes, and leaves zeros of several lengths in between. */
static void fill_with_gaps(char *memory, size_t size)
{
    size_t at = 0;

    srandom(5);
    while (at < size) {
        size_t data = (size_t)random() % (3 << 20), zeros = (size_t)random() % (1 << 20);

        for (size_t end = at + data; at < end && at < size; at++)
            memory[at] = (char)random();
        at += zeros;
    }
}

static void expect_saved(int directory, uint64_t size)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    CLEANUP(free_ptr) char *data = calloc(1, EXTENT_STORED_MAXIMUM);
    uint64_t found = 0;

    assert_int_equal(bulk_open_directory(directory, &bulk, NULL), 0);
    for (size_t i = 0; i < bulk->index.count; i++) {
        const struct extent extent = bulk->index.extents[i];

        if (extent.form == EXTENT_ZERO)
            memset(data, 0, EXTENT_STORED_MAXIMUM);
        else
            assert_int_equal(fixture_read_extent(bulk, &bulk->index.extents[i], data, NULL), 0);
        for (uint64_t done = 0, step; done < extent.length; done += step) {
            step = extent.length - done < EXTENT_STORED_MAXIMUM ? extent.length - done
                                                                : EXTENT_STORED_MAXIMUM;
            assert_memory_equal(data, (char *)(uintptr_t)(extent.start + done), step);
        }
        found += extent.length;
    }
    assert_int_equal(found, size);
}

/* On a tmpfs, memory is read directly into the file (data/bulk/shard-window.h). */
static void zeros_are_left_out_in_memory(void **state)
{
    char path[] = "/dev/shm/stasis-save.XXXXXX";
    const size_t size = 60 << 20;
    char *memory = aligned_alloc(PAGE, size);
    struct memory_range range = {
        .pid = getpid(), .inner = 1, .start = (uintptr_t)memory, .length = size};
    const struct memory_selection selection = {.ranges = &range, .count = 1, .bytes = size};
    int directory;

    (void)state;
    memset(memory, 0, size);
    fill_with_gaps(memory, size);
    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    json_decref(save_to(directory, &selection));
    expect_saved(directory, size);
    (void)close(directory);
    assert_int_equal(directory_remove_all(AT_FDCWD, path), 0);
    free(memory);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_range_is_registered),
        cmocka_unit_test(no_range_makes_an_empty_index),
        cmocka_unit_test(zeros_are_left_out_in_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
