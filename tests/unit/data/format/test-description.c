/* SPDX-License-Identifier: Apache-2.0 */
/* Which descriptions of a source can be restored (data/format/description.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "data/format/description.h"

static json_t *make_manifest(void)
{
    return json_pack("{s{ss ss si si s[{si}] s[{ss ss sb si} {ss sb si}]}}", "workload", "name",
                     "a", "mode", "own", "root", 2, "main", 3, "processes", "pid", 2, "outside",
                     "key", "tty[8805:19]", "kind", "terminal", "writes", 1, "stdio", 1, "key",
                     "pipe:[7]", "writes", 0, "stdio", 9);
}

static void sound_manifest(void **state)
{
    json_auto_t *manifest = make_manifest();
    CLEANUP(description_done) struct description saved = description_read(manifest);

    (void)state;
    assert_null(saved.invalid);
    assert_true(saved.own_pids && saved.needs_terminal && !saved.needs_pipe);
    assert_int_equal(saved.main, 3);
    assert_int_equal(saved.terminal, 5);
    assert_int_equal(saved.replacement_count, 2);
    assert_int_equal(saved.replacements[1].stdio, -1);
    assert_null(saved.container.rootfs.name);
}

static void invalid_parts(void **state)
{
    static const char *const cases[][2] = {
        {"{\"workload\":7}", "workload"},
        {"{\"workload\":{\"root\":4294967298}}", "workload"},
        {"{\"workload\":{\"main\":-1}}", "workload"},
        {"{\"workload\":{\"mode\":\"container\"}}", "container"},
        {"{\"workload\":{\"personality\":4194304}}", "personality"},
        {"{\"workload\":{\"processes\":[{\"pid\":\"2\"}]}}", "list of processes"},
        {"{\"workload\":{\"outside\":[{\"kind\":\"terminal\"}]}}", "list of processes"},
        {"{\"cuda\":{\"processes\":[null]}}", "list of CUDA processes"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *manifest = make_manifest(), *change = json_loads(cases[i][0], 0, NULL);
        struct description saved;

        assert_int_equal(json_object_update_recursive(manifest, change), 0);
        saved = description_read(manifest);
        assert_non_null(saved.invalid);
        assert_string_equal(saved.invalid, cases[i][1]);
        description_done(&saved);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(sound_manifest),
                                       cmocka_unit_test(invalid_parts)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
