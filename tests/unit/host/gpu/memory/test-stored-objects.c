/* SPDX-License-Identifier: Apache-2.0 */
/* The description of a process's device memory, as the storage path writes and reads it. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "host/gpu/memory/storage-files.h"

enum { PROCESS = 7, GRANULE = 2 << 20 };

/* Every object differs from the one before it, so that each needs a row of its own. */
static struct device_objects make_objects(uint32_t count)
{
    struct device_objects objects = {.header = {.count = count, .gpu_count = 1}};

    objects.list = calloc(count, sizeof *objects.list);
    assert_non_null(objects.list);
    for (uint32_t i = 0; i < count; i++) {
        objects.list[i].size = (1 + i % 2) * (uint64_t)GRANULE;
        objects.bytes += objects.list[i].size;
    }
    return objects;
}

static void test_many_objects(void **state)
{
    char path[] = "/tmp/stored-objects-XXXXXX";
    CLEANUP(stored_writer_done) struct stored_writer writer = {.directory = -1};
    struct device_objects objects = make_objects(VAULT_OBJECTS), again = {.bytes = 0};
    CLEANUP(close_fd) int directory = -1;
    struct bulk *bulk = NULL;

    (void)state;
    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(stored_writer_open(directory, PROCESS, &writer, NULL), 0);
    assert_int_equal(stored_writer_finish(&writer, directory, PROCESS, &objects, NULL), 0);
    assert_int_equal(stored_open(directory, PROCESS, &bulk, &again, NULL), 0);
    assert_int_equal(again.header.count, VAULT_OBJECTS);
    assert_int_equal(again.bytes, objects.bytes);
    assert_memory_equal(again.list, objects.list, VAULT_OBJECTS * sizeof *objects.list);
    bulk_free(bulk);
    device_objects_done(&again);
    device_objects_done(&objects);
    (void)directory_remove_all(AT_FDCWD, path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_many_objects)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
