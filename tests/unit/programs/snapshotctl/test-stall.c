/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include "programs/snapshotctl/auto/stall.h"

/* Returns after how many seconds the user learns of a workload that uses `step` in each step, for
 * its first `seconds`. */
static unsigned seconds_until_line(struct tree_usage step, unsigned seconds, bool looks_wrong)
{
    struct stall stall = {0};
    struct tree_usage usage = {0};

    do {
        usage.processor_msec += stall.seconds < seconds ? step.processor_msec : 0;
        usage.bytes += stall.seconds < seconds ? step.bytes : 0;
    } while (!stall_advance(&stall, usage, looks_wrong));
    return stall.seconds;
}

static void an_idle_program_is_reported_sooner_if_it_looks_wrong(void **state)
{
    const struct tree_usage answers = {.processor_msec = 30, .bytes = 4000};

    (void)state;
    assert_int_equal(seconds_until_line(answers, 3600, true), 10);
    assert_int_equal(seconds_until_line(answers, 3600, false), 60);
}

static void a_program_may_load_for_a_quarter_of_an_hour(void **state)
{
    const struct tree_usage computes = {.processor_msec = 1000}, downloads = {.bytes = 1 << 20};

    (void)state;
    assert_int_equal(seconds_until_line(computes, 600, true), 610);
    assert_int_equal(seconds_until_line(downloads, 600, false), 660);
    assert_int_equal(seconds_until_line(computes, 3600, true), 900);
}

static void a_busy_start_is_not_blamed_on_its_port(void **state)
{
    struct error reason = ERROR_INIT;

    (void)state;
    (void)error_set(&reason, "hook-address", 0, "The program listens on port 43211");
    stall_excuse_busy_start(&(struct stall){.seconds = 900, .idle_seconds = 60}, &reason);
    assert_string_equal(reason.code, "hook-address");
    stall_excuse_busy_start(&(struct stall){.seconds = 900}, &reason);
    assert_string_equal(reason.code, "source-not-ready");
    error_done(&reason);
}

static void only_a_program_that_serves_nobody_gets_more_time(void **state)
{
    const struct error silent = {.code = "hook-address"}, late = {.code = "hook-timeout"};

    (void)state;
    assert_true(stall_has_run_out(&silent, 0, 1800));
    assert_true(stall_has_run_out(&late, 503, 1800));
    assert_false(stall_has_run_out(&late, 500, 1800));
    assert_false(stall_has_run_out(&silent, 0, 20)); /* the limit of a user's profile */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_program_is_reported_sooner_if_it_looks_wrong),
        cmocka_unit_test(a_program_may_load_for_a_quarter_of_an_hour),
        cmocka_unit_test(a_busy_start_is_not_blamed_on_its_port),
        cmocka_unit_test(only_a_program_that_serves_nobody_gets_more_time),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
