/* SPDX-License-Identifier: Apache-2.0 */
/* Which processes the reaper kills (src/programs/nsrestore/reaper.c), with a stand-in for CRIU. */
#include <errno.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/ipc.h"
#include "programs/nsrestore/reaper.h"
#include "programs/nsrestore/target.h"

enum { TIMEOUT_MSEC = 20000 };

static int sockets[2]; /* of the test, and of the restored process */
static int criu_status;

/* Answers until the test closes its socket. */
static int run_restored(void *context)
{
    char byte;

    (void)context;
    while (read(sockets[1], &byte, 1) == 1)
        (void)!write(sockets[1], &byte, 1);
    return 0;
}

static int run_criu(void *context)
{
    /* As an exec would: the pipe to the reaper must not stay open here. */
    sockets[1] = dup2(sockets[1], STDIN_FILENO);
    (void)close_range(STDERR_FILENO + 1, ~0U, 0);
    return child_start(CHILD_OWN_SESSION, run_restored, context) < 0 ? 1 : criu_status;
}

/* Replaces the function of host/criu/launch.c. */
int criu_start_here(const struct criu_launch *launch, int sender, pid_t *ret_pid,
                    struct error *error)
{
    (void)launch;
    (void)sender;
    (void)error;
    *ret_pid = child_start(0, run_criu, NULL);
    return *ret_pid < 0 ? *ret_pid : 0;
}

/* Replaces the function of proc-mount.c: the reaper uses the existing /proc. */
int proc_make(const struct mount *like)
{
    (void)like;
    return -EPERM;
}

static int receiver = -1; /* of the last restore */

static struct reaper start_restore(int status)
{
    struct reaper reaper = REAPER_INIT;
    CLEANUP(close_fd) int carrier = -1;

    criu_status = status;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets), 0);
    close_fd(&receiver);
    assert_int_equal(ipc_pair(&receiver, &carrier), 0);
    assert_int_equal(reaper_start(NULL, carrier, &reaper, NULL), 0);
    close_fd(&sockets[1]);
    return reaper;
}

static void expect_running(void)
{
    char byte = '?';

    assert_int_equal(send(sockets[0], &byte, 1, MSG_NOSIGNAL), 1);
    assert_int_equal(read(sockets[0], &byte, 1), 1);
}

static void expect_ended(int timeout_msec)
{
    struct pollfd hangup = {.fd = sockets[0]};

    assert_int_equal(poll(&hangup, 1, timeout_msec), 1);
    close_fd(&sockets[0]);
}

static void test_release_keeps_restored_processes(void **state)
{
    struct reaper reaper = start_restore(0);

    (void)state;
    expect_running();
    reaper_release(&reaper);
    expect_running();
    close_fd(&sockets[0]);
}

static void test_finish_kills_orphans_before_it_returns(void **state)
{
    struct reaper reaper = start_restore(0);

    (void)state;
    expect_running();
    reaper_finish(&reaper);
    expect_ended(0);
}

static void test_status_of_criu_is_reported(void **state)
{
    struct reaper reaper = start_restore(7);
    int status = 0;

    (void)state;
    assert_int_equal(ipc_receive(receiver, &status, sizeof status, NULL, 0, IPC_WAIT_FOREVER),
                     sizeof status);
    assert_int_equal(child_result(status), -7);
    reaper_finish(&reaper);
    close_fd(&sockets[0]);
}

static void test_failure_of_criu_kills_orphans(void **state)
{
    struct reaper reaper = start_restore(1);

    (void)state;
    expect_ended(TIMEOUT_MSEC);
    reaper_finish(&reaper);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_release_keeps_restored_processes),
        cmocka_unit_test(test_finish_kills_orphans_before_it_returns),
        cmocka_unit_test(test_status_of_criu_is_reported),
        cmocka_unit_test(test_failure_of_criu_kills_orphans),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
