/* SPDX-License-Identifier: Apache-2.0 */
/* Which of several processes saves memory that all of them have. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

#include "host/gpu/memory/shared-objects.h"

enum { SMALL = 2 << 20, LARGE = 4 << 20, EXPORTER = 1 };

static struct shared_objects objects;

static const struct vault_object made = {.size = LARGE},
                                 imported = {.size = LARGE, .flags = VAULT_IMPORTED};

/* Each process has one object: the same memory. */
static void add(uint32_t process, uint64_t size, bool opened, int memory)
{
    const struct vault_object object = {.size = size, .flags = opened ? VAULT_IMPORTED : 0};

    assert_int_equal(shared_objects_add(&objects, process, 0, &object, dup(memory)), 0);
}

static void assert_saved_by(uint32_t process, uint32_t processes)
{
    shared_objects_find(&objects);
    for (uint32_t i = 0; i < processes; i++) {
        const struct shared_object *original = shared_objects_original(&objects, i, 0);

        if (i == process) {
            assert_null(original);
        } else {
            assert_non_null(original);
            assert_int_equal(original->of_process, process);
        }
    }
    shared_objects_close(&objects);
    objects.count = 0;
}

static void test_the_exporter_knows_the_gpu(void **state)
{
    int memory = memfd_create("memory", MFD_CLOEXEC);

    (void)state;
    add(0, LARGE, true, memory);
    add(EXPORTER, LARGE, false, memory);
    add(2, LARGE, true, memory);
    assert_saved_by(EXPORTER, 3);
    (void)close(memory);
}

static void test_all_of_the_memory_is_saved(void **state)
{
    int memory = memfd_create("memory", MFD_CLOEXEC);

    (void)state;
    add(0, SMALL, false, memory);
    add(1, LARGE, true, memory);
    assert_saved_by(1, 2);
    add(0, LARGE, true, memory);
    add(1, SMALL, false, memory);
    assert_saved_by(0, 2);
    (void)close(memory);
}

/* Each of two processes has as many as NCCL makes for some ranks. */
static void test_thousands(void **state)
{
    enum { PIECES = 3000 };
    struct rlimit limit;
    int first[PIECES];

    (void)state;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    limit.rlim_cur = limit.rlim_max;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    if (limit.rlim_cur < 3 * PIECES)
        skip();
    for (uint32_t i = 0; i < PIECES; i++) {
        first[i] = open("/dev/null", O_RDONLY | O_CLOEXEC);
        assert_int_equal(shared_objects_add(&objects, 0, i, &made, first[i]), 0);
    }
    /* In another order, and the last one is not shared. */
    for (uint32_t i = 0; i + 1 < PIECES; i++)
        assert_int_equal(shared_objects_add(&objects, 1, i, &imported, dup(first[PIECES - 2 - i])),
                         0);
    shared_objects_find(&objects);
    assert_int_equal(objects.unmatched, 1);
    for (uint32_t i = 0; i + 1 < PIECES; i++) {
        assert_null(shared_objects_original(&objects, 0, i));
        assert_int_equal(shared_objects_original(&objects, 1, i)->of_object, PIECES - 2 - i);
    }
    shared_objects_close(&objects);
    objects.count = 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_exporter_knows_the_gpu),
        cmocka_unit_test(test_all_of_the_memory_is_saved),
        cmocka_unit_test(test_thousands),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
