/* SPDX-License-Identifier: Apache-2.0 */
/* The names of environment variables in a manifest (operations/capture/environment.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/capture/environment.h"

#define CHECK(environment, expected) check_names(environment, sizeof(environment) - 1, expected)

static void check_names(const char *environment, size_t length, const char *expected)
{
    json_auto_t *names = environment_parse_names(environment, length);
    CLEANUP(free_ptr) char *text = json_dumps(names, JSON_COMPACT);

    assert_string_equal(text, expected);
}

static void only_names_are_recorded(void **state)
{
    (void)state;
    CHECK("", "[]");
    CHECK("TOKEN=secret\0node.name=a=b\0LAST=\xff", "[\"TOKEN\",\"node.name\",\"LAST\"]");
    CHECK("N\xff=1\0<b>=1\0=1\0EMPTY=\0GOOD=1\0", "[\"GOOD\"]");
}

static void parts_of_values_are_not_names(void **state)
{
    (void)state;
    CHECK("worker process\0cret=rest\0", "[]");
    CHECK("KEYS=YQ==\0c2VjcmU=\0c2Vjcg==\0NEXT=1\0", "[\"KEYS\",\"NEXT\"]");
}

static void length_and_number_are_limited(void **state)
{
    CLEANUP(buffer_done) struct buffer all = BUFFER_INIT(1 << 20);
    json_auto_t *names = NULL;

    (void)state;
    for (int i = 0; i < 2 * ENVIRONMENT_NAMES_MAXIMUM; i++) {
        assert_int_equal(buffer_printf(&all, "V%0*d=1", i ? 1 : ENVIRONMENT_NAME_BYTES, i), 0);
        assert_int_equal(buffer_append(&all, "", 1), 0);
    }
    names = environment_parse_names(all.data, all.length);
    assert_int_equal(json_array_size(names), ENVIRONMENT_NAMES_MAXIMUM);
    assert_string_equal(json_string_value(json_array_get(names, 0)), "V1");
}

static void a_missing_process_has_no_names(void **state)
{
    (void)state;
    assert_null(environment_read_names(0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_names_are_recorded),
        cmocka_unit_test(parts_of_values_are_not_names),
        cmocka_unit_test(length_and_number_are_limited),
        cmocka_unit_test(a_missing_process_has_no_names),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
