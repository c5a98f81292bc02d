/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"

static void test_failure_is_remembered(void **state)
{
    (void)state;
    assert_null(json_build("[s]", "\xff"));
    json_decref(json_build("[s]", "valid"));
    assert_int_equal(json_build_check(NULL), -EILSEQ);
    assert_int_equal(json_build_check(NULL), 0);
}

static void test_names_keep_their_bytes(void **state)
{
    static const char *const names[] = {"", "/plain", "/caf\xe9"};

    (void)state;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        json_t *value = json_build_name(names[i]);
        CLEANUP(free_ptr) char *name = json_read_name(value);

        json_decref(value);
        assert_string_equal(name, names[i]);
    }
    assert_null(json_read_name(json_true()));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_failure_is_remembered),
        cmocka_unit_test(test_names_keep_their_bytes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
