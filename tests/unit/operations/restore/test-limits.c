/* SPDX-License-Identifier: Apache-2.0 */
/* Tests operations/restore/container/limits.h with two real processes. */
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "operations/restore/container/limits.h"

struct pair {
    pid_t restored, target;
};

static void write_adjustment(int value)
{
    FILE *file = fopen("/proc/self/oom_score_adj", "we");

    (void)fprintf(file, "%d", value);
    (void)fclose(file);
}

static int read_adjustment(pid_t pid)
{
    char path[64];
    int value = -1;
    FILE *file;

    (void)snprintf(path, sizeof path, "/proc/%d/oom_score_adj", (int)pid);
    file = fopen(path, "re");
    (void)!fscanf(file, "%d", &value);
    (void)fclose(file);
    return value;
}

/* Starts a process with these limits that only waits to be killed. */
static pid_t start(rlim_t files, int niceness, int adjustment)
{
    const struct rlimit limit = {files, files};
    int ready[2];
    char byte;
    pid_t pid;

    assert_int_equal(pipe(ready), 0);
    pid = fork();
    if (pid == 0) {
        (void)setrlimit(RLIMIT_NOFILE, &limit);
        (void)setpriority(PRIO_PROCESS, 0, niceness);
        write_adjustment(adjustment);
        (void)!write(ready[1], "", 1);
        for (;;)
            (void)pause();
    }
    assert_int_equal(read(ready[0], &byte, 1), 1);
    (void)close(ready[0]);
    (void)close(ready[1]);
    return pid;
}

static void end_process(pid_t pid)
{
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, 0);
}

static void end(const struct pair *pair)
{
    end_process(pair->restored);
    end_process(pair->target);
}

static void higher_limits_are_lowered(void **state)
{
    const struct pair pair = {start(200, 1, 600), start(100, 5, 700)};
    struct rlimit limit;
    bool lowered = false;

    (void)state;
    assert_int_equal(limits_lower(pair.restored, pair.target, false, &lowered, NULL), 0);
    assert_true(lowered);
    assert_int_equal(prlimit(pair.restored, RLIMIT_NOFILE, NULL, &limit), 0);
    assert_int_equal(limit.rlim_max, 100);
    assert_int_equal(limit.rlim_cur, 100);
    assert_int_equal(getpriority(PRIO_PROCESS, (id_t)pair.restored), 5);
    end(&pair);
}

static void lower_limits_stay(void **state)
{
    const struct pair pair = {start(100, 5, 700), start(200, 1, 600)};
    struct rlimit limit;
    bool lowered = true;

    (void)state;
    assert_int_equal(limits_lower(pair.restored, pair.target, false, &lowered, NULL), 0);
    assert_false(lowered);
    assert_int_equal(prlimit(pair.restored, RLIMIT_NOFILE, NULL, &limit), 0);
    assert_int_equal(limit.rlim_max, 100);
    assert_int_equal(getpriority(PRIO_PROCESS, (id_t)pair.restored), 5);
    end(&pair);
}

static void priorities_stay_with_the_right_to_raise_them(void **state)
{
    const struct pair pair = {start(100, 1, 700), start(100, 5, 700)};
    bool lowered = true;

    (void)state;
    assert_int_equal(limits_lower(pair.restored, pair.target, true, &lowered, NULL), 0);
    assert_false(lowered);
    assert_int_equal(getpriority(PRIO_PROCESS, (id_t)pair.restored), 1);
    end(&pair);
}

/* Only runs where this program may use a real-time scheduler. */
static void real_time_priority_is_removed(void **state)
{
    const struct sched_param first = {.sched_priority = 10};
    const struct pair pair = {start(100, 0, 700), start(100, 0, 700)};
    bool lowered = false;

    (void)state;
    if (sched_setscheduler(pair.restored, SCHED_FIFO, &first) < 0) {
        end(&pair);
        print_message("needs the right to use a real-time scheduler\n");
        skip();
    }
    assert_int_equal(limits_lower(pair.restored, pair.target, false, &lowered, NULL), 0);
    assert_true(lowered);
    assert_int_equal(sched_getscheduler(pair.restored), SCHED_OTHER);
    end(&pair);
}

static void adjustments_follow_the_target(void **state)
{
    enum { COUNT = 4 };
    static const struct {
        int target, saved[COUNT], restored[COUNT];
    } cases[] = {
        {3, {1000, 1000, 1000, 1000}, {3, 3, 3, 3}},
        {1000, {3, 3, 100, 0}, {1000, 1000, 1000, 1000}},
        {100, {50, 350, 0, 960}, {100, 400, 100, 1000}},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct process processes[COUNT] = {0};
        const struct process_tree tree = {.processes = processes, .count = COUNT};
        pid_t target = start(100, 0, cases[i].target);

        for (size_t k = 0; k < COUNT; k++)
            processes[k].pid = start(100, 0, cases[i].saved[k]);
        assert_int_equal(limits_adapt_oom_adjustments(&tree, target, NULL), 0);
        for (size_t k = 0; k < COUNT; k++) {
            assert_int_equal(read_adjustment(processes[k].pid), cases[i].restored[k]);
            end_process(processes[k].pid);
        }
        end_process(target);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(higher_limits_are_lowered),
        cmocka_unit_test(lower_limits_stay),
        cmocka_unit_test(priorities_stay_with_the_right_to_raise_them),
        cmocka_unit_test(real_time_priority_is_removed),
        cmocka_unit_test(adjustments_follow_the_target),
    };

    if (setpriority(PRIO_PROCESS, 0, 0) < 0) {
        print_message("needs root, or a nice value of 0\n");
        return 77;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
