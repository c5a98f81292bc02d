/* SPDX-License-Identifier: Apache-2.0 */
/* What becomes of a source when CRIU is killed while it ends the source
 * (operations/capture/source.h). */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "operations/capture/source.h"

enum { PROCESSES = 3 };

static int wait_for_signal(void *context)
{
    (void)context;
    return pause();
}

static void start_source(struct process processes[PROCESSES], struct capture_source *source)
{
    for (size_t i = 0; i < PROCESSES; i++) {
        pid_t pid = child_start(CHILD_DIES_WITH_PARENT, wait_for_signal, NULL);

        assert_true(pid > 0);
        assert_int_equal(process_read(pid, &processes[i], NULL), 0);
    }
    *source = CAPTURE_SOURCE_INIT;
    source->tree = (struct process_tree){.processes = processes, .count = PROCESSES};
}

static void end_source(struct process processes[PROCESSES])
{
    for (size_t i = 0; i < PROCESSES; i++) {
        child_kill(&processes[i].pid);
        process_done(&processes[i]);
    }
}

/* `killed`: number of processes that CRIU has killed. */
static void expect_end(size_t killed)
{
    struct process processes[PROCESSES] = {PROCESS_INIT, PROCESS_INIT, PROCESS_INIT};
    struct capture_source source;

    start_source(processes, &source);
    assert_true(capture_source_runs(&source));
    for (size_t i = 1; i <= killed; i++) {
        assert_int_equal(kill(processes[i].pid, SIGKILL), 0);
        child_await_end(processes[i].pid);
    }
    assert_int_equal(capture_source_wait_for_end(&source, NULL), 0);
    assert_false(capture_source_runs(&source));
    for (size_t i = 0; i < PROCESSES; i++)
        assert_false(process_alive(&processes[i]));
    end_source(processes);
}

static void test_one_was_killed(void **state)
{
    (void)state;
    expect_end(1);
}

static void test_none_was_killed(void **state)
{
    (void)state;
    expect_end(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_was_killed),
        cmocka_unit_test(test_none_was_killed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
