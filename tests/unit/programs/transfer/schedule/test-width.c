/* SPDX-License-Identifier: Apache-2.0 */
/* The number of connections, and the limits for stragglers, with a simulated link and clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "programs/transfer/schedule/width.h"
#include "programs/transfer/wire/watch.h"

enum { MB = 1000000, TICK_USEC = 20000, TICKS_IN_SECOND = 50 };

struct simulation {
    struct width width;
    struct width_sample sample;
    uint64_t connection_rate, total_rate;
    unsigned accepted;    /* the server throttles the other connections; 0: none */
    unsigned least, most; /* limit so far */
};

static struct simulation simulation_of(uint64_t connection_rate, uint64_t total_rate)
{
    return (struct simulation){
        .width = width_initial(&(struct transfer_settings){.connections = 256}, 2),
        .sample = {.now_usec = MB, .more_wanted = true, .delay_usec = 50000},
        .connection_rate = connection_rate,
        .total_rate = total_rate,
        .least = 256};
}

/* Returns the mean number of connections. */
static unsigned simulate(struct simulation *s, unsigned seconds)
{
    uint64_t sum = 0;

    for (unsigned tick = 0; tick < seconds * TICKS_IN_SECOND; tick++) {
        unsigned limit = s->width.limit;
        unsigned served = s->accepted > 0 && limit > s->accepted ? s->accepted : limit;
        uint64_t rate = served * s->connection_rate;

        for (unsigned i = 0; i < limit; i++)
            width_count_answer(&s->width, i >= served);
        s->sample.now_usec += TICK_USEC;
        s->sample.work += (rate < s->total_rate ? rate : s->total_rate) / TICKS_IN_SECOND;
        s->sample.jobs = limit;
        width_observe(&s->width, &s->sample);
        s->least = limit < s->least ? limit : s->least;
        s->most = limit > s->most ? limit : s->most;
        sum += limit;
    }
    return (unsigned)(sum / (seconds * TICKS_IN_SECOND));
}

static void test_a_fast_link_is_filled_within_two_seconds(void **state)
{
    struct simulation s = simulation_of(50 * MB, UINT64_C(12000) * MB);

    (void)state;
    (void)simulate(&s, 2);
    assert_int_equal(simulate(&s, 60), 240);
}

static void test_a_full_link_gets_no_more_and_no_fewer(void **state)
{
    struct simulation s = simulation_of(10 * MB, 300 * MB);

    (void)state;
    assert_in_range(simulate(&s, 60), 40, 44);
    assert_int_equal(s.least, 40);
}

static void test_a_slow_link_gets_few_until_it_becomes_faster(void **state)
{
    struct simulation s = simulation_of(50 * MB, 12 * MB);

    (void)state;
    (void)simulate(&s, 10);
    assert_in_range(simulate(&s, 30), 4, 5);
    s.total_rate = UINT64_C(5000) * MB;
    (void)simulate(&s, 25);
    assert_in_range(simulate(&s, 30), 90, 150);
}

static void test_throttling_lowers_it_until_it_ends(void **state)
{
    struct simulation s = simulation_of(50 * MB, UINT64_C(12000) * MB);

    (void)state;
    s.accepted = 10;
    (void)simulate(&s, 5);
    assert_in_range(simulate(&s, 30), 10, 14);
    s.accepted = 0;
    (void)simulate(&s, 30);
    assert_int_equal(s.width.limit, 240);
}

static void test_it_grows_only_on_demand(void **state)
{
    struct simulation s = simulation_of(50 * MB, UINT64_C(12000) * MB);

    (void)state;
    s.sample.more_wanted = false;
    assert_int_equal(simulate(&s, 10), 40);
}

static void answer_objects(struct simulation *s, uint64_t delay_usec)
{
    for (int i = 0; i < 4; i++)
        width_count_delay(&s->width, delay_usec, true);
}

static void test_it_begins_by_the_shortest_delay(void **state)
{
    struct simulation s = simulation_of(50 * MB, 300 * MB);

    (void)state;
    width_count_delay(&s.width, 15000, false);
    assert_int_equal(s.width.limit, 40);
    answer_objects(&s, 5000);
    assert_int_equal(s.width.limit, 20);
    answer_objects(&s, 1000);
    answer_objects(&s, 90000);
    assert_int_equal(s.width.limit, 8);
}

static void test_more_processors_begin_with_more(void **state)
{
    struct simulation s = simulation_of(50 * MB, 300 * MB);

    (void)state;
    s.width = width_initial(&(struct transfer_settings){.connections = 256}, 4);
    answer_objects(&s, 1000);
    assert_int_equal(s.width.limit, 16);
}

static void test_a_near_registry_may_have_a_far_bucket(void **state)
{
    struct simulation s = simulation_of(50 * MB, 300 * MB);

    (void)state;
    width_count_delay(&s.width, 1000, false);
    assert_int_equal(s.width.limit, 8);
    answer_objects(&s, 30000);
    width_count_delay(&s.width, 1000, false);
    assert_int_equal(s.width.limit, 40);
}

static void test_a_near_store_gets_more_only_if_that_pays(void **state)
{
    struct simulation busy = simulation_of(500 * MB, 600 * MB);
    struct simulation thin = simulation_of(50 * MB, UINT64_C(12000) * MB);

    (void)state;
    answer_objects(&busy, 1000);
    assert_in_range(simulate(&busy, 60), 8, 9);
    assert_int_equal(busy.most, 16);
    answer_objects(&thin, 1000);
    (void)simulate(&thin, 3);
    answer_objects(&thin, 1000);
    assert_int_equal(thin.width.limit, 240);
}

static void test_a_client_that_is_behind_gets_no_more(void **state)
{
    struct simulation s = simulation_of(50 * MB, UINT64_C(12000) * MB);

    (void)state;
    s.sample.paused = 20;
    (void)simulate(&s, 10);
    assert_int_equal(s.most, 40);
    s.sample.paused = 2;
    (void)simulate(&s, 2);
    assert_int_equal(s.most, 240);
}

static void test_settings_bound_it(void **state)
{
    (void)state;
    assert_int_equal(width_initial(&(struct transfer_settings){.connections = 1}, 2).limit, 1);
    assert_int_equal(width_initial(&(struct transfer_settings){.connections = 8}, 2).limit, 7);
    assert_int_equal(width_initial(&(struct transfer_settings){MB, 256, 0}, 2).limit, 4);
}

static void test_lateness_follows_the_usual_and_not_the_worst(void **state)
{
    static struct paces paces;

    (void)state;
    assert_int_equal(paces_late_usec(&paces, WAIT_ANSWER), 400000);
    paces.of[WAIT_ANSWER].count = 1000;
    assert_int_equal(paces_late_usec(&paces, WAIT_ANSWER), 150000);
    for (size_t i = 0; i < PACE_SAMPLES; i++)
        paces.of[WAIT_ANSWER].usec[i] = i % 20 == 0 ? 5000000 : 100000;
    assert_int_equal(paces_late_usec(&paces, WAIT_ANSWER), 300000);
    for (uint32_t i = 0; i < PACE_SAMPLES; i++)
        paces.of[WAIT_ANSWER].usec[i] = i * 37 % PACE_SAMPLES;
    assert_int_equal(paces_usual_usec(&paces, WAIT_ANSWER), (PACE_SAMPLES - 1) * 9 / 10);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_fast_link_is_filled_within_two_seconds),
        cmocka_unit_test(test_a_full_link_gets_no_more_and_no_fewer),
        cmocka_unit_test(test_a_slow_link_gets_few_until_it_becomes_faster),
        cmocka_unit_test(test_throttling_lowers_it_until_it_ends),
        cmocka_unit_test(test_it_grows_only_on_demand),
        cmocka_unit_test(test_it_begins_by_the_shortest_delay),
        cmocka_unit_test(test_more_processors_begin_with_more),
        cmocka_unit_test(test_a_near_registry_may_have_a_far_bucket),
        cmocka_unit_test(test_a_near_store_gets_more_only_if_that_pays),
        cmocka_unit_test(test_a_client_that_is_behind_gets_no_more),
        cmocka_unit_test(test_settings_bound_it),
        cmocka_unit_test(test_lateness_follows_the_usual_and_not_the_worst),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
