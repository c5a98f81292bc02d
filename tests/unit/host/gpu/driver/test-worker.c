/* SPDX-License-Identifier: Apache-2.0 */
/* A group without any process to work on; the rest is in tests/cuda. */
#include "unit.h"

#include <errno.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/ipc.h"
#include "base/proc/thread-id.h"
#include "base/protocol/broker.h"
#include "fake.h"
#include "host/gpu/worker/group.h"

static struct cuda_group started(void)
{
    struct cuda_group group = CUDA_GROUP_INIT;
    struct error error = ERROR_INIT;

    fake_library("STASIS_LIBCUDA", "libcuda.so.1");
    fake_machine("");
    if (cuda_group_start(&group, &error) < 0)
        fail_msg("%s", error.message);
    return group;
}

static void nothing_to_do(void **state)
{
    struct cuda_group group = started();
    struct error error = ERROR_INIT;
    pid_t self = getpid();

    (void)state;
    assert_int_equal(cuda_group_find(&group, &self, 1, &error), 0);
    assert_int_equal(group.count, 0);
    assert_int_equal(cuda_group_quiesce(&group, 1000, &error), 0);
    assert_int_equal(cuda_group_save(&group, -1, &error), 0);
    assert_int_equal(cuda_group_load(&group, -1, NULL, &error), 0);
    assert_int_equal(cuda_group_resume(&group, &error), 0);
    assert_int_equal(cuda_group_abort(&group, &error), 0);
    assert_int_equal(cuda_group_commit(&group, &error), 0);
    assert_true(cuda_group_plugin_result(&group, NULL, &error) < 0);
    error_done(&error);
    cuda_group_done(&group);
    cuda_group_done(&group);
}

static void unknown_process(void **state)
{
    struct cuda_group group = started();
    struct error error = ERROR_INIT;
    int states[1];

    (void)state;
    assert_int_equal(cuda_group_add(&group, getpid(), "staged", &error), 0);
    assert_int_equal(cuda_group_quiesce(&group, 1000, &error), -ENODATA);
    assert_string_equal(error.code, "cuda-no-state");
    assert_int_equal(cuda_group_states(&group, states, &error), -ENODATA);
    assert_int_equal(cuda_group_load(&group, -1, "nonsense", &error), -EINVAL);
    assert_string_equal(error.code, "cuda-device-map");
    error_done(&error);
    cuda_group_done(&group);
}

static void unknown_path(void **state)
{
    struct cuda_group group = CUDA_GROUP_INIT;
    struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(cuda_group_add(&group, 2, "teleported", &error), -ENOENT);
    assert_string_equal(error.code, "cuda-path-unknown");
    assert_non_null(strstr(error.message, "teleported"));
    assert_int_equal(group.count, 0);
    error_done(&error);
}

static void no_driver(void **state)
{
    struct cuda_group group = CUDA_GROUP_INIT;
    struct error error = ERROR_INIT;

    (void)state;
    (void)setenv("STASIS_LIBCUDA", "/nonexistent/libcuda.so.1", 1);
    assert_int_equal(cuda_group_start(&group, &error), -ENOENT);
    assert_string_equal(error.code, "cuda-driver-missing");
    error_done(&error);
    cuda_group_done(&group);
}

/* A tree without CUDA, on a machine without a driver. */
static void broker_without_driver(void **state)
{
    struct cuda_group group = CUDA_GROUP_INIT;
    struct error error = ERROR_INIT;
    int fd = -1;

    (void)state;
    (void)setenv("STASIS_LIBCUDA", "/nonexistent/libcuda.so.1", 1);
    assert_int_equal(cuda_group_plugin_for_dump(&group, -1, &fd, &error), 0);
    assert_true(fd >= 0);
    (void)close(fd);
    assert_int_equal(cuda_group_commit(&group, &error), 0);
    assert_int_equal(cuda_group_plugin_result(&group, NULL, &error), 0);
    cuda_group_done(&group);
}

/* The socket for CRIU goes away unused. */
static void plugin_without_criu(void **state)
{
    struct cuda_group group = started();
    struct error error = ERROR_INIT;
    double seconds = 1;
    int fd = -1;

    (void)state;
    assert_int_equal(cuda_group_plugin_for_dump(&group, -1, &fd, &error), 0);
    assert_true(fd >= 0);
    (void)close(fd);
    assert_int_equal(cuda_group_plugin_result(&group, &seconds, &error), 0);
    assert_true(seconds == 0);
    assert_int_equal(cuda_group_add(&group, getpid(), NULL, &error), 0);
    assert_int_equal(cuda_group_plugin_for_restore(&group, -1, NULL, &fd, &error), 0);
    assert_true(cuda_group_plugin_result(&group, NULL, &error) < 0);
    assert_string_equal(error.code, "cuda-plugin-silent");
    (void)close(fd);
    error_done(&error);
    cuda_group_done(&group);
}

static struct broker_reply exchange(int socket, enum broker_message message, int pidfd)
{
    const struct broker_request request = {
        .version = BROKER_PROTOCOL_VERSION, .message = message, .stage = BROKER_STAGE_DUMP};
    struct broker_reply reply = {.action = 77};

    assert_int_equal(ipc_send(socket, &request, sizeof request, &pidfd, pidfd >= 0 ? 1 : 0), 0);
    assert_true(ipc_receive(socket, &reply, sizeof reply, NULL, 0, IPC_WAIT_FOREVER) > 0);
    return reply;
}

/* In a process of its own, which has inherited the socket: what would hurt if it was obeyed. */
static void send_from_other_process(int socket, enum broker_message message, int pidfd)
{
    const struct broker_request request = {.version = BROKER_PROTOCOL_VERSION,
                                           .message = message,
                                           .stage = BROKER_STAGE_DUMP,
                                           .text = "from a stranger"};
    pid_t pid = fork();
    int status;

    if (pid == 0)
        _exit(ipc_send(socket, &request, sizeof request, &pidfd, pidfd >= 0 ? 1 : 0) < 0);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

/* A workload that got hold of CRIU's socket. */
static void strangers(void **state)
{
    struct cuda_group group = CUDA_GROUP_INIT;
    int fd = -1, self = pidfd_of(getpid());
    struct error error = ERROR_INIT;
    struct broker_reply reply;

    (void)state;
    assert_int_equal(cuda_group_plugin_for_dump(&group, -1, &fd, &error), 0);
    send_from_other_process(fd, BROKER_REPORT, -1);  /* without a greeting */
    send_from_other_process(fd, BROKER_HELLO, self); /* in the name of another process */
    reply = exchange(fd, BROKER_HELLO, self);        /* this process plays CRIU */
    assert_int_equal(reply.error.result, 0);
    assert_int_equal(reply.action, BROKER_NOTHING);
    assert_true(reply.deadline_msec > 0);
    send_from_other_process(fd, BROKER_VERDICT, -1);
    send_from_other_process(fd, BROKER_HELLO, self);
    reply = exchange(fd, BROKER_BYE, -1);
    assert_int_equal(reply.error.result, 0);
    /* There was one reply, and nothing was believed: the dump is not over. */
    assert_int_equal(ipc_receive(fd, &reply, sizeof reply, NULL, 0, 0), -EAGAIN);
    assert_int_equal(cuda_group_commit(&group, &error), 0);
    (void)close(fd);
    (void)close(self);
    cuda_group_done(&group);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nothing_to_do),
        cmocka_unit_test(unknown_process),
        cmocka_unit_test(unknown_path),
        cmocka_unit_test(no_driver),
        cmocka_unit_test(broker_without_driver),
        cmocka_unit_test(plugin_without_criu),
        cmocka_unit_test(strangers),
    };

    return cmocka_run_group_tests(tests, NULL, fake_machine_remove);
}
