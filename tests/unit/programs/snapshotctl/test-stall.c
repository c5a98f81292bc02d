/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include "programs/snapshotctl/auto/stall.h"

/* Returns after how many seconds the user learns of a workload that uses `step` in each step, for
 * its first `seconds`. */
static unsigned seconds_until_line(struct stall_usage step, unsigned seconds, bool looks_wrong)
{
    struct stall stall = {0};
    struct stall_usage usage = {0};

    do {
        usage.processor_msec += stall.seconds < seconds ? step.processor_msec : 0;
        usage.bytes += stall.seconds < seconds ? step.bytes : 0;
    } while (!stall_advance(&stall, usage, looks_wrong));
    return stall.seconds;
}

static void an_idle_program_is_reported_sooner_if_it_looks_wrong(void **state)
{
    const struct stall_usage answers = {.processor_msec = 30, .bytes = 4000};

    (void)state;
    assert_int_equal(seconds_until_line(answers, 3600, true), 10);
    assert_int_equal(seconds_until_line(answers, 3600, false), 60);
}

static void a_program_may_load_for_a_quarter_of_an_hour(void **state)
{
    const struct stall_usage computes = {.processor_msec = 1000}, downloads = {.bytes = 1 << 20};

    (void)state;
    assert_int_equal(seconds_until_line(computes, 600, true), 610);
    assert_int_equal(seconds_until_line(downloads, 600, false), 660);
    assert_int_equal(seconds_until_line(computes, 3600, true), 900);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_program_is_reported_sooner_if_it_looks_wrong),
        cmocka_unit_test(a_program_may_load_for_a_quarter_of_an_hour),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
