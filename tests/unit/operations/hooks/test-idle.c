/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "operations/hooks/idle.h"

static unsigned busy_notes;

static void count_busy_note(struct reporter *reporter, const char *message)
{
    (void)reporter;
    busy_notes += text_ends_with(message, "[source-not-ready]");
}

static void loading_is_bound_by_the_processor_the_disk_or_the_network(void **state)
{
    static const struct {
        struct idle_step step;
        bool is_busy;
    } rows[] = {
        {{200, {0}, 0}, false},
        {{200, {.processor_msec = 20, .bytes = 900, .memory = 8192}, 2}, false},
        {{1000, {.processor_msec = 90}, 3}, false},
        {{200, {.processor_msec = 30}, 0}, true},
        {{1000, {.bytes = 1 << 20}, 0}, true},
        {{1000, {.memory = 1 << 20}, 0}, true},
        {{1000, {0}, IDLE_LOOKS}, true},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        assert_int_equal(idle_step_is_busy(&rows[i].step), rows[i].is_busy);
}

static void the_wait_for_a_busy_program_ends_with_a_note(void **state)
{
    static const struct reporter_operations operations = {.note = count_busy_note};
    struct reporter reporter = {.operations = &operations};
    const pid_t pid = fork();
    int r;

    (void)state;
    assert_true(pid >= 0);
    while (pid == 0)
        (void)getppid();
    r = idle_await(pid, 0, &reporter, NULL);
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, 0);
    assert_int_equal(r, 0);
    assert_int_equal(busy_notes, 1);
    assert_int_equal(idle_await(pid, 0, &reporter, NULL), 0);
    assert_int_equal(busy_notes, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(loading_is_bound_by_the_processor_the_disk_or_the_network),
        cmocka_unit_test(the_wait_for_a_busy_program_ends_with_a_note),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
