/* SPDX-License-Identifier: Apache-2.0 */
/* The process beside each workload (src/host/workload/supervisor.h). */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/workload/supervisor.h"

enum { END_MSEC = 200 };

static int run_on(void *context)
{
    (void)context;
    return pause();
}

/* Like CRIU, whose work is done. */
static int end_late(void *context)
{
    (void)context;
    clock_sleep_msec(END_MSEC);
    return 0;
}

static int begin_as_restore(const struct supervisor_stdio *stdio, void *context,
                            struct supervisor_begun *ret_begun, struct error *error)
{
    pid_t root = child_start(0, run_on, NULL);

    (void)stdio;
    (void)context;
    (void)error;
    *ret_begun = (struct supervisor_begun){
        .root = root, .main = root, .helper = child_start(0, end_late, NULL)};
    return 0;
}

/* A checkpoint would take it for a process of the workload. */
static void helper_ends_before_the_release(void **state)
{
    char path[] = "/tmp/test-supervisor-XXXXXX", *rest;
    CLEANUP(free_ptr) char *log = NULL;
    CLEANUP(close_fd) int directory = -1;
    struct supervisor_plan plan = {.mode = WORKLOAD_HOST_PIDS,
                                   .stdio = STDIO_LOG,
                                   .lock = -1,
                                   .root_process = -1,
                                   .gpu_library = -1,
                                   .begin = begin_as_restore};
    struct supervisor supervisor = SUPERVISOR_INIT;
    CLEANUP(free_ptr) char *children_path = NULL, *children = NULL;
    struct supervisor_begun begun;

    (void)state;
    assert_non_null(mkdtemp(path));
    log = text_format("%s/log", path);
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    plan.log_path = log;
    plan.directory = directory;
    assert_int_equal(supervisor_start(&plan, &supervisor, &begun, NULL), 0);
    assert_int_equal(supervisor_release(&supervisor, begun.root, NULL), 0);
    children_path =
        text_format("/proc/%d/task/%d/children", (int)supervisor.pid, (int)supervisor.pid);
    assert_int_equal(file_read(AT_FDCWD, children_path, 256, &children, NULL), 0);
    assert_int_equal(kill(begun.root, SIGKILL), 0);
    assert_int_equal(child_wait(supervisor.pid, CHILD_WAIT_FOREVER, NULL), 0);
    assert_int_equal(strtol(children, &rest, 10), begun.root);
    assert_string_equal(rest, " "); /* there is no other one */
    assert_int_equal(faccessat(directory, "exit.json", F_OK, 0), 0);
    supervisor_done(&supervisor);
    assert_int_equal(directory_remove_all(AT_FDCWD, path), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(helper_ends_before_the_release)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
