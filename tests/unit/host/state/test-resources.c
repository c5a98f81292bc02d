/* SPDX-License-Identifier: Apache-2.0 */
/* Limits in imitated control groups of both versions, and the notes about their differences. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/cgroup-limits.h"
#include "host/state/resources.h"

/* `files` has paths and contents in turn. Checks the limits of the group /a/b against `expected`,
 * and returns whether they are partial. */
static bool expect_limits(bool second_version, const char *const *files, const char *expected)
{
    char top[] = "/tmp/stasis-resources.XXXXXX";
    CLEANUP(free_ptr) char *inner = text_format("%s/a/b", mkdtemp(top));
    CLEANUP(free_ptr) char *groups = text_copy(second_version ? "0::/a/b\n" : "3:cpu:/a/b\n");
    CLEANUP(close_fd) int directory = open(top, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(mount_table_done) struct mount_table mounts = MOUNT_TABLE_INIT;
    CLEANUP(cgroup_limits_done) struct cgroup_limits limits = CGROUP_LIMITS_INIT;
    json_auto_t *seen = json_object(), *wanted = json_loads(expected, 0, NULL);
    CLEANUP(free_ptr) char *seen_text = NULL, *wanted_text = json_dumps(wanted, JSON_SORT_KEYS);

    assert_int_equal(directory_create_all(inner, 0700), 0);
    assert_int_equal(file_write_ordered(directory, "cgroup.procs", "", 0), 0);
    assert_int_equal(file_write_ordered(directory, "a/cgroup.procs", "", 0), 0);
    assert_int_equal(file_write_ordered(directory, "a/b/cgroup.procs", "", 0), 0);
    for (; *files; files += 2)
        assert_int_equal(file_write_ordered(directory, files[0], files[1], strlen(files[1])), 0);
    assert_int_equal(mount_table_parse(text_format("9 1 0:9 / %s rw - %s cgroup rw,cpu\n", top,
                                                   second_version ? "cgroup2" : "cgroup"),
                                       &mounts),
                     0);
    limits = cgroup_limits_collect(&mounts, groups);
    assert_int_equal(directory_remove_all(AT_FDCWD, top), 0);
    for (size_t i = 0; i < limits.count; i++)
        (void)json_object_set_new(seen, limits.list[i].name,
                                  json_integer((json_int_t)limits.list[i].value));
    seen_text = json_dumps(seen, JSON_SORT_KEYS);
    assert_string_equal(seen_text, wanted_text);
    return limits.partial;
}

static void test_both_versions_give_the_same_limits(void **state)
{
    static const char expected[] =
        "{\"memory.max\": 1000, \"memory.swap.max\": 24, \"cpu.max\": 1500000, \"pids.max\": 7, "
        "\"io.max 8:0 wbps\": 9, \"hugetlb.2MB.max\": 0, \"rdma.max mlx4_0 hca_handle\": 2}";
    /* clang-format off */
    static const char *const first[] = {
        "release_agent", "",
        "a/memory.limit_in_bytes", "1000\n",
        "a/memory.memsw.limit_in_bytes", "1024\n",
        "a/pids.max", "8\n",
        "a/cpu.cfs_quota_us", "-1\n",
        "a/b/memory.limit_in_bytes", "9223372036854771712\n",
        "a/b/memory.soft_limit_in_bytes", "5\n",
        "a/b/cpu.cfs_quota_us", "75000\n",
        "a/b/cpu.cfs_period_us", "50000\n",
        "a/b/pids.max", "7\n",
        "a/b/devices.list", "a *:* rwm\n",
        "a/b/blkio.throttle.write_bps_device", "8:0 9\n",
        "a/b/hugetlb.2MB.limit_in_bytes", "0\n",
        "a/b/rdma.max", "mlx4_0 hca_handle=2 hca_object=max\n",
        NULL};
    static const char *const second[] = {
        "cgroup.controllers", "",
        "a/memory.max", "1000\n",
        "a/memory.swap.max", "24\n",
        "a/pids.max", "7\n",
        "a/cpu.max", "max 100000\n",
        "a/b/memory.max", "2000\n",
        "a/b/memory.high", "max\n",
        "a/b/cpu.max", "150000 100000\n",
        "a/b/cpu.weight", "100\n",
        "a/b/io.max", "8:0 rbps=max wbps=9 riops=max wiops=max\n",
        "a/b/hugetlb.2MB.max", "0\n",
        "a/b/rdma.max", "mlx4_0 hca_handle=2 hca_object=max\n",
        NULL};
    /* clang-format on */

    (void)state;
    assert_false(expect_limits(false, first, expected));
    assert_false(expect_limits(true, second, expected));
}

static void test_the_top_of_a_namespace_hides_its_parents(void **state)
{
    static const char *const files[] = {"cgroup.controllers",  "",  "cgroup.events", "", "misc.max",
                                        "sev 3\nsev_es max\n", NULL};

    (void)state;
    assert_true(expect_limits(true, files, "{\"misc.max sev\": 3}"));
}

struct notes {
    struct reporter reporter;
    struct buffer text;
};

static void collect_note(struct reporter *reporter, const char *message)
{
    assert_int_equal(buffer_printf(&((struct notes *)reporter)->text, "%s\n", message), 0);
}

/* Parses JSON that is written with single quotes. */
static json_t *parse_quoted(const char *text)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    json_t *value;

    for (char *quote; (quote = strchr(copy, '\''));)
        *quote = '"';
    value = json_loads(copy, 0, NULL);
    assert_non_null(value);
    return value;
}

static void test_differences_are_named(void **state)
{
    static const struct reporter_operations operations = {.note = collect_note};
    static const struct {
        const char *source, *copy, *note; /* NULL: no note at all */
    } cases[] = {
        {"{'processors': 2, 'limits': {'pids.max': 5}}",
         "{'processors': 4, 'limits': {'pids.max': 5}}", NULL},
        {"{'processors': 4}", "{'processors': 2}", "2 instead of 4 [fewer-processors]"},
        {"{'processors': 4}", "{'processors': 8, 'limits': {'cpu.max': 1500000}}",
         "1.5 instead of 4"},
        {"{'processors': 64, 'limits': {'cpu.max': 2000000}}",
         "{'processors': 2, 'limits': {'cpu.max': 2000000}}", NULL},
        {"{'limits': {'memory.max': 2048}}", "{'limits': {}}",
         "memory.max (source: 2.0 KiB, copy: no limit) [limits-looser]"},
        {"{'limits': {'pids.max': 5}}", "{'limits': {'pids.max': 6}}",
         "(source: 5, copy: 6) [limits-looser]"},
        {"{'limits': {}}", "{'limits': {'pids.max': 6}}",
         "(source: no limit, copy: 6) [limits-tighter]"},
        {"{'limits': {'memory.max': 1000000}}", "{'limits': {'memory.max': 999000}}", NULL},
        {"{'limits': {'pids.max': 5}}", "{'limits': {}, 'partial': true}", NULL},
        {"{'limits': {'pids.max': 5}, 'partial': true}", "{'limits': {}, 'partial': true}",
         "[limits-looser]"},
        {"{}", "{'processors': 1, 'limits': {'pids.max': 6}}", NULL},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *source = parse_quoted(cases[i].source), *copy = parse_quoted(cases[i].copy);
        struct notes notes = {.reporter = {&operations}, .text = BUFFER_INIT(4096)};
        const char *seen;

        assert_true(resources_are_valid(source));
        resources_compare(source, copy, &notes.reporter);
        seen = notes.text.data ? notes.text.data : "";
        if (cases[i].note ? !strstr(seen, cases[i].note) : *seen != 0)
            fail_msg("case %zu: %s", i, seen);
        buffer_done(&notes.text);
    }
}

static void test_invalid_resources(void **state)
{
    static const char *const cases[] = {"[]",
                                        "{'processors': 0}",
                                        "{'processors': '2'}",
                                        "{'limits': []}",
                                        "{'limits': {'a': -1}}",
                                        "{'limits': {'a': 'max'}}",
                                        "{'limits': {'a\\n': 1}}"};

    (void)state;
    assert_true(resources_are_valid(NULL));
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *resources = parse_quoted(cases[i]);

        assert_false(resources_are_valid(resources));
    }
}

static void test_a_quota_counts_as_whole_processors(void **state)
{
    static const int rows[][3] = {
        {8, 500000, 1}, {8, 2000000, 2}, {8, 2500000, 3}, {2, 9000000, 2}};

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        json_auto_t *resources =
            json_pack("{si s{si}}", "processors", rows[i][0], "limits", "cpu.max", rows[i][1]);

        assert_int_equal(resources_count_processors(resources), rows[i][2]);
    }
    assert_int_equal(resources_count_processors(NULL), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_quota_counts_as_whole_processors),
        cmocka_unit_test(test_both_versions_give_the_same_limits),
        cmocka_unit_test(test_the_top_of_a_namespace_hides_its_parents),
        cmocka_unit_test(test_differences_are_named),
        cmocka_unit_test(test_invalid_resources),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
