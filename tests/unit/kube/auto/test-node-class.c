/* SPDX-License-Identifier: Apache-2.0 */
/* The class of a node, from made-up files of /proc. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "kube/auto/node-class.h"

static void write_proc_file(const char *directory, const char *name, const char *text)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, name);

    assert_int_equal(directory_create_all(directory, 0700), 0);
    assert_int_equal(file_write_atomic(AT_FDCWD, path, text, strlen(text)), 0);
}

/* Each call makes another machine: its clock, and the addresses and UUIDs of its GPUs differ. */
static struct node_class class_with(const char *features, const char *model, unsigned gpus,
                                    const char *driver)
{
    static unsigned machine;
    char root[] = "/tmp/stasis-class-XXXXXX";
    CLEANUP(free_ptr) char *proc = text_format("%s/proc", mkdtemp(root));
    CLEANUP(free_ptr)
    char *processor = text_format(
        "processor\t: 0\ncpu MHz\t: %u\nflags\t: %s\nFeatures\t: %s\n\nprocessor\t: 1\n", ++machine,
        features, features);
    struct node_class class;

    write_proc_file(proc, "cpuinfo", processor);
    for (unsigned i = 0; i < gpus; i++) {
        CLEANUP(free_ptr)
        char *directory = text_format("%s/driver/nvidia/gpus/%u:%u", proc, machine, i);
        CLEANUP(free_ptr)
        char *text = text_format("Model: \t\t %s\nGPU UUID: \t GPU-%u-%u\n", model, machine, i);

        write_proc_file(directory, "information", text);
    }
    class = node_class_read(root, driver);
    assert_int_equal(directory_remove_all(AT_FDCWD, root), 0);
    return class;
}

static void test_what_makes_a_class(void **state)
{
    const struct node_class first = class_with("aes avx2", "NVIDIA H200", 8, "580.95.05");
    const struct node_class alike = class_with("avx2 aes", "NVIDIA H200", 2, "580.95.05");
    const struct node_class model = class_with("aes avx2", "NVIDIA L4", 8, "580.95.05");
    const struct node_class driver = class_with("aes avx2", "NVIDIA H200", 8, "580.95.06");
    const struct node_class processor = class_with("aes", "NVIDIA H200", 8, "580.95.05");
    const struct node_class bare = class_with("aes avx2", NULL, 0, NULL);

    (void)state;
    assert_true(text_starts_with(first.with_gpus.text, "H200, driver 580.95.05, "));
    assert_int_equal(first.processors, 2);
    assert_int_equal(first.with_gpus.digest, alike.with_gpus.digest);
    assert_int_not_equal(first.with_gpus.digest, model.with_gpus.digest);
    assert_int_not_equal(first.with_gpus.digest, driver.with_gpus.digest);
    assert_int_not_equal(first.with_gpus.digest, processor.with_gpus.digest);
    assert_int_not_equal(first.with_gpus.digest, bare.with_gpus.digest);
    assert_int_equal(first.without_gpus.digest, bare.without_gpus.digest);
    assert_int_not_equal(first.without_gpus.digest, processor.without_gpus.digest);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_what_makes_a_class)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
