/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of a stored record that need no files. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/compare/machine-names.h"
#include "host/compare/read-list.h"

static void a_name_of_the_machine_counts_as_a_whole_word(void **state)
{
    json_auto_t *names = json_build("{sb sb}", "gpu-a", 1, "192.0.2.1", 1), *uses = json_array();
    CLEANUP(error_done) struct error error = ERROR_INIT;

    (void)state;
    machine_names_search(names, "/srv/gpu-a2/xgpu-a/192.0.2.10", "a path", uses);
    assert_int_equal(machine_names_check(uses, 0, &error), 0);
    machine_names_search(names, "--announce=192.0.2.1:80", "an argument", uses);
    machine_names_search(names, "/srv/hosts/GPU-A.json", "a path", uses);
    machine_names_search(names, "/srv/hosts/gpu-a.yaml", "a second path", uses);
    assert_int_equal(json_array_size(uses), 2);
    assert_int_equal(json_array_remove(uses, 0), 0);
    assert_true(machine_names_check(uses, 0, &error) < 0);
    assert_non_null(strstr(error.message, "gpu-a in a path"));
}

static int load_list_with_values(size_t count)
{
    CLEANUP(close_fd) int fd = memfd_create("list", MFD_CLOEXEC);
    CLEANUP(free_ptr) char *values = allocate(2 * count + 1), *text = NULL;
    json_auto_t *document = NULL;

    for (size_t i = 0; i < 2 * count; i++)
        values[i] = i % 2 ? ',' : '0';
    text = text_format("{\"files\": [], \"other\": [%s0]}", values);
    assert_int_equal(file_write_all(fd, text, strlen(text)), 0);
    return read_files_load(fd, &document, NULL);
}

static void a_list_with_too_many_values_is_not_parsed(void **state)
{
    (void)state;
    assert_int_equal(load_list_with_values(1000), 0);
    assert_int_equal(load_list_with_values(9 << 20), -EBADMSG);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_of_the_machine_counts_as_a_whole_word),
        cmocka_unit_test(a_list_with_too_many_values_is_not_parsed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
