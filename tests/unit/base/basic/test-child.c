/* SPDX-License-Identifier: Apache-2.0 */
/* Child processes: their initial state, waiting for them, and their results. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/leaf.h"

static int give_back(void *context)
{
    return *(int *)context;
}

static int end_by_signal(void *context)
{
    (void)context;
    (void)raise(SIGKILL);
    return 0;
}

static int wait_forever(void *context)
{
    (void)context;
    return pause();
}

static void test_results(void **state)
{
    int results[] = {0, -ENOENT, 7};

    (void)state;
    assert_int_equal(child_run(0, give_back, &results[0]), 0);
    assert_int_equal(child_run(0, give_back, &results[1]), -ENOENT);
    assert_int_equal(child_run(CHILD_OWN_SESSION, give_back, &results[2]), -7);
    assert_int_equal(child_run(CHILD_DIES_WITH_PARENT, end_by_signal, NULL), -ECHILD);
}

static void note_nothing(int number)
{
    (void)number;
}

/* Returns the number of signals whose state is not the one that a child should have. */
static int count_wrong_signals(void *context)
{
    struct sigaction handled, ignored;
    sigset_t blocked;

    (void)context;
    (void)sigaction(SIGUSR1, NULL, &handled);
    (void)sigaction(SIGPIPE, NULL, &ignored);
    (void)sigprocmask(SIG_BLOCK, NULL, &blocked);
    return (handled.sa_handler != SIG_DFL) + (ignored.sa_handler != SIG_IGN) +
           sigismember(&blocked, SIGUSR2);
}

static void test_signals(void **state)
{
    struct sigaction kept;
    sigset_t blocked, before;

    (void)state;
    (void)signal(SIGUSR1, note_nothing);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGUSR2);
    (void)sigprocmask(SIG_BLOCK, &blocked, NULL);
    assert_int_equal(child_run(0, count_wrong_signals, NULL), 0);
    /* The signals of this process have not changed. */
    (void)sigaction(SIGUSR1, NULL, &kept);
    assert_ptr_equal(kept.sa_handler, note_nothing);
    (void)sigprocmask(SIG_UNBLOCK, &blocked, &before);
    assert_true(sigismember(&before, SIGUSR2));
    assert_false(sigismember(&before, SIGTERM));
    (void)signal(SIGUSR1, SIG_DFL);
    (void)signal(SIGPIPE, SIG_DFL);
}

static void test_wait(void **state)
{
    pid_t child = child_start(0, wait_forever, NULL), pid = child;
    int result = 3, status = 0;

    (void)state;
    assert_true(child > 0);
    assert_int_equal(child_wait(child, 0, &status), -ETIMEDOUT);
    child_kill(&child);
    assert_int_equal(child, -1);
    assert_int_equal(child_wait(pid, 0, &status), -ECHILD);
    child_kill(&child); /* does nothing */
    child = child_start(0, give_back, &result);
    assert_int_equal(child_wait(child, 60000, &status), 0);
    assert_int_equal(child_result(status), -3);
}

static int start_and_leave(void *context)
{
    return child_start(*(unsigned *)context, wait_forever, NULL) > 0 ? 0 : 1;
}

/* Only the grandchild has the write end of the pipe, so the pipe ends when the grandchild does. */
static void test_dies_with_parent(void **state)
{
    unsigned flags = CHILD_DIES_WITH_PARENT;
    int pair[2];
    char byte;

    (void)state;
    assert_int_equal(pipe2(pair, O_CLOEXEC), 0);
    assert_int_equal(child_run(0, start_and_leave, &flags), 0);
    (void)close(pair[1]);
    assert_int_equal(read(pair[0], &byte, 1), 0);
    (void)close(pair[0]);
}

static int execute(void *context)
{
    return child_execute(context);
}

static void test_program(void **state)
{
    CLEANUP(close_fd) int output = memfd_create("output", MFD_CLOEXEC);
    CLEANUP(close_fd) int more = memfd_create("more", MFD_CLOEXEC);
    char script[64], text[16] = "";
    char *const arguments[] = {(char *)"sh", (char *)"-c", script, NULL};
    char *const missing[] = {(char *)"/there/is/none", NULL};
    const struct child_program program = {
        .arguments = arguments, .output = output, .inherited = &more, .inherited_count = 1};
    const struct child_program none = {.arguments = missing, .output = -1};

    (void)state;
    (void)snprintf(script, sizeof script, "echo one; echo two >/proc/self/fd/%d; exit 5", more);
    assert_int_equal(child_run(0, execute, (void *)(uintptr_t)&program), -5);
    assert_int_equal(pread(output, text, sizeof text, 0), 4);
    assert_memory_equal(text, "one\n", 4);
    assert_int_equal(pread(more, text, sizeof text, 0), 4);
    assert_memory_equal(text, "two\n", 4);
    assert_int_equal(child_run(0, execute, (void *)(uintptr_t)&none), -ENOENT);
}

/* Runs until the parent closes the socket, and ignores SIGTERM. */
static int work_on(int socket, void *context)
{
    char byte;

    (void)raise(SIGTERM);
    return read(socket, &byte, 1) == 0 ? *(int *)context : 1;
}

static void test_leaf(void **state)
{
    struct leaf leaf = LEAF_INIT;
    int result = 9;

    (void)state;
    assert_int_equal(leaf_start(work_on, &result, LEAF_DIES_WITH_PARENT, &leaf, NULL), 0);
    assert_int_equal(leaf_finish(&leaf), 9);
    assert_int_equal(leaf_start(work_on, &result, LEAF_OUTLIVES_PARENT, &leaf, NULL), 0);
    leaf_done(&leaf);
    assert_int_equal(waitpid(-1, NULL, 0), -1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_results), cmocka_unit_test(test_signals),
        cmocka_unit_test(test_wait),    cmocka_unit_test(test_dies_with_parent),
        cmocka_unit_test(test_program), cmocka_unit_test(test_leaf),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
