/* SPDX-License-Identifier: Apache-2.0 */
/* Whether the process ids for a restore are free (src/operations/restore/check-ids.c). */
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "operations/restore/tree.h"

enum { END_MSEC = 100, DESCRIPTORS = 900, NO_PRIORITY = 77 };

/* Takes both steps that a restore takes before CRIU needs the id. */
static int check_id(pid_t pid, struct error *error)
{
    struct saved_process process = {.pid = (uint64_t)pid};
    const struct description saved = {.processes = &process, .process_count = 1};
    struct tree_restore restore = {.mode = WORKLOAD_HOST_PIDS,
                                   .common = {.saved = &saved, .images = -1}};
    int r = tree_restore_check_ids(&restore, error);

    if (r == 0)
        tree_restore_await_ids(&restore);
    return r;
}

static void live_process_has_its_id(void **state)
{
    struct error error = ERROR_INIT;

    (void)state;
    assert_true(check_id(getpid(), &error) < 0);
    assert_string_equal(error.code, "pid-taken");
    error_done(&error);
}

/* With a socket, a parent: it writes a byte when it has a child. */
static int wait_for_signal(void *context)
{
    const int *ready = context;

    if (ready && child_start(0, wait_for_signal, NULL) > 0)
        (void)!write(*ready, "", 1);
    return pause();
}

/* The first process of a pid namespace ends after all others there. One of them waits for this
 * function, which traces it. Writes the id of the first process to `context`, a pipe. */
static int end_slowly(void *context)
{
    CLEANUP(free_ptr) char *path = NULL, *children = NULL;
    int ready[2], *pids = context;
    pid_t first, second;
    char byte;

    if (unshare(CLONE_NEWPID) < 0 || pipe2(ready, O_CLOEXEC) < 0)
        return 1;
    first = child_start(CHILD_DIES_WITH_PARENT, wait_for_signal, &ready[1]);
    path = text_format("/proc/%d/task/%d/children", (int)first, (int)first);
    if (read(ready[0], &byte, 1) != 1 || file_read(AT_FDCWD, path, 64, &children, NULL) < 0)
        return 2;
    second = (pid_t)strtol(children, NULL, 10);
    if (ptrace(PTRACE_SEIZE, second, NULL, PTRACE_O_TRACEEXIT) < 0 || kill(first, SIGKILL) < 0 ||
        waitpid(second, NULL, __WALL) != second || write(*pids, &first, sizeof first) < 0)
        return 3;
    clock_sleep_msec(END_MSEC);
    (void)ptrace(PTRACE_DETACH, second, NULL, NULL);
    return waitpid(first, NULL, 0) == first ? 0 : 4;
}

static void end_of_process_is_awaited(void **state)
{
    struct error error = ERROR_INIT;
    pid_t ending, ends;
    int pids[2];

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    assert_int_equal(pipe2(pids, O_CLOEXEC), 0);
    ending = child_start(CHILD_DIES_WITH_PARENT, end_slowly, &pids[1]);
    close_fd(&pids[1]);
    assert_int_equal(read(pids[0], &ends, sizeof ends), sizeof ends);
    if (check_id(ends, &error) < 0)
        fail_msg("%s: %s", error.code, error.message);
    assert_int_equal(child_wait(ending, CHILD_WAIT_FOREVER, NULL), 0);
    close_fd(&pids[0]);
}

/* Checks an id as soon as it has left /proc, without letting its parent continue meanwhile. */
static int check_vanished_id(void *context)
{
    const pid_t pid = *(pid_t *)context;
    CLEANUP(free_ptr) char *path = text_format("/proc/%d", (int)pid);
    CLEANUP(close_fd) int null = open("/dev/null", O_RDONLY | O_CLOEXEC);

    if (sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1}) < 0)
        return kill(pid, SIGKILL) < 0 ? 1 : NO_PRIORITY;
    (void)kill(pid, SIGKILL);
    while (access(path, F_OK) == 0)
        (void)usleep(100);
    return check_id(pid, NULL) < 0 || fcntl(null, F_SETOWN, pid) == 0;
}

static int open_many_files(void *context)
{
    for (int i = 0; i < DESCRIPTORS; i++)
        (void)!dup(STDERR_FILENO);
    (void)!write(*(int *)context, "", 1);
    return pause();
}

/* The parent of a process drops its entries of /proc from the cache before it frees the id. */
static void release_of_id_is_awaited(void **state)
{
    pid_t pid, checker;
    int ready[2], status;
    cpu_set_t one;
    char byte;

    (void)state;
    CPU_ZERO(&one);
    CPU_SET(sched_getcpu(), &one);
    assert_int_equal(sched_setaffinity(0, sizeof one, &one), 0);
    assert_int_equal(pipe2(ready, O_CLOEXEC), 0);
    pid = child_start(CHILD_DIES_WITH_PARENT, open_many_files, &ready[1]);
    assert_int_equal(read(ready[0], &byte, 1), 1);
    for (int i = 0; i < DESCRIPTORS; i++) {
        CLEANUP(free_ptr) char *path = text_format("/proc/%d/fdinfo/%d", (int)pid, i);

        (void)!access(path, F_OK);
    }
    checker = child_start(CHILD_DIES_WITH_PARENT, check_vanished_id, &pid);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
    assert_int_equal(waitpid(checker, &status, 0), checker);
    close_fd(&ready[0]);
    close_fd(&ready[1]);
    if (WEXITSTATUS(status) == NO_PRIORITY) {
        print_message("needs the right to use a real-time scheduler\n");
        skip();
    }
    assert_int_equal(status, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(live_process_has_its_id),
        cmocka_unit_test(end_of_process_is_awaited),
        cmocka_unit_test(release_of_id_is_awaited),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
