/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions about pods whose files or processors differ from those of the saved one. */
#include "bench.h"

static struct auto_pod *find_edited(struct bench *bench, uint64_t version)
{
    struct auto_pod *pod = find_outdated(bench, version);

    pod->report.why_outdated = auto_problem_of("file-changed", "why");
    return pod;
}

static void test_edits_cause_only_short_pauses(void **state)
{
    static const int minutes[] = {0, 0, 1, 4, 16, 16};
    struct bench *bench = *state;

    save(bench, add_pod(bench, "a"), 1);
    for (uint64_t version = 1; version <= 6; version++) {
        if (minutes[version - 1] > 0) {
            assert_int_equal(ask(bench, find_edited(bench, version)), AUTO_START_COLD);
            assert_int_equal(bench->due, bench->facts.now_usec + minutes[version - 1] * MINUTE);
            bench->facts.now_usec = bench->due;
        }
        save(bench, find_edited(bench, version), version + 1);
    }
    assert_int_equal(bench->status.failures, 0);
    restore(bench, "a", "");
    for (uint64_t version = 7; version <= 9; version++)
        save(bench, find_edited(bench, version), version + 1);
}

static struct auto_pod *add_pod_with(struct bench *bench, unsigned processors)
{
    struct auto_pod *pod = add_pod(bench, "a");

    pod->report.processors = processors;
    return pod;
}

static void test_another_number_of_processors_gets_another_id(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *first = add_pod_with(bench, 4), *other = add_pod_with(bench, 8);

    /* It is not the source, although it is the only one that waits. */
    first->report.state = AUTO_SCHEDULED;
    assert_int_equal(ask(bench, other), AUTO_OTHER_ID);
    first->report.state = AUTO_WAITING;
    save(bench, first, 1);
    assert_int_equal(ask(bench, add_pod_with(bench, 4)), AUTO_RESTORE);
    assert_int_equal(ask(bench, add_pod_with(bench, 0)), AUTO_RESTORE);
    other = add_pod_with(bench, 2);
    other->report.state = AUTO_SCHEDULED;
    assert_int_equal(ask(bench, other), AUTO_OTHER_ID);
}

static void test_a_version_of_an_earlier_release_is_for_the_next_pod(void **state)
{
    struct bench *bench = *state;

    save(bench, add_pod_with(bench, 0), 1);
    assert_int_equal(ask(bench, add_pod_with(bench, 4)), AUTO_RESTORE);
    assert_int_equal(ask(bench, add_pod_with(bench, 8)), AUTO_OTHER_ID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_edits_cause_only_short_pauses, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_another_number_of_processors_gets_another_id, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_version_of_an_earlier_release_is_for_the_next_pod,
                                        set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
