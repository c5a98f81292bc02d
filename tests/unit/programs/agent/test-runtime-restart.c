/* SPDX-License-Identifier: Apache-2.0 */
/* Operations that look for their container: while its runtime restarts, and until they are
 * cancelled. */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "programs/agent/operations/operation.h"

static char folder[] = "/tmp/runtime-restart-XXXXXX";

static struct order restore = {.kind = ORDER_RESTORE,
                               .namespace = (char *)"ns",
                               .pod = (char *)"p",
                               .uid = (char *)"u",
                               .container = (char *)"main",
                               .id = (char *)"one"},
                    capture = {
                        .kind = ORDER_CAPTURE, .container_id = (char *)"c1", .id = (char *)"one"};

/* Drops some connections, and cancels the operation in the parent process within the next one. */
struct runtime_stub {
    struct sockaddr_un address;
    int listener, dropped;
    pid_t operation, pid;
};

static int drop_and_cancel(void *context)
{
    const struct runtime_stub *stub = context;

    for (int i = 0; i < stub->dropped; i++)
        (void)close(accept(stub->listener, NULL, NULL));
    (void)accept(stub->listener, NULL, NULL);
    (void)kill(stub->operation, SIGTERM);
    (void)pause(); /* until it is killed */
    return 0;
}

static void stub_start(struct runtime_stub *stub, int dropped)
{
    stub->address.sun_family = AF_UNIX;
    (void)snprintf(stub->address.sun_path, sizeof stub->address.sun_path, "%s/%d.sock", folder,
                   dropped);
    stub->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(stub->listener, (struct sockaddr *)&stub->address, sizeof stub->address),
                     0);
    assert_int_equal(listen(stub->listener, 8), 0);
    stub->dropped = dropped;
    stub->operation = getpid();
    stub->pid = child_start(CHILD_DIES_WITH_PARENT, drop_and_cancel, stub);
    assert_true(stub->pid > 0);
}

static json_t *run(const struct order *order, const char *socket_path, unsigned wait_sec)
{
    const struct agent_settings settings = {.runtime_endpoint = (char *)(uintptr_t)socket_path,
                                            .container_wait_sec = wait_sec,
                                            .http_source = order->kind == ORDER_CAPTURE};
    struct outcome outcome = OUTCOME_INIT;
    struct order copy = *order;

    return operation_run(&copy, &outcome, &settings, -1);
}

/* The pod keeps all its attempts. */
static void test_no_attempt(void **state)
{
    static const struct order *const orders[] = {&capture, &restore};
    CLEANUP(free_ptr) char *path = text_format("%s/nobody.sock", folder);

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        json_t *result = run(orders[i], path, 0);

        assert_string_equal(json_string_value(json_object_get(result, "code")), "grpc-unreachable");
        assert_true(json_is_true(json_object_get(result, "not_running")));
        json_decref(result);
    }
}

/* The operation has to last until it is cancelled, and to end with a result. */
static void expect_cancelled(const struct order *order, int dropped)
{
    struct runtime_stub stub = {.pid = -1};
    json_t *result;

    stub_start(&stub, dropped);
    result = run(order, stub.address.sun_path, 3600);
    assert_string_equal(json_string_value(json_object_get(result, "code")), "interrupted");
    json_decref(result);
    child_kill(&stub.pid);
    (void)close(stub.listener);
    interrupt_forget();
}

/* A restore waits for its container, also when the runtime ends meanwhile. */
static void test_restore_waits(void **state)
{
    (void)state;
    expect_cancelled(&restore, 3);
}

/* A pod may be deleted while the agent still looks for its container. */
static void test_capture_is_cancelled(void **state)
{
    (void)state;
    expect_cancelled(&capture, 0);
}

static int make_folder(void **state)
{
    (void)state;
    return mkdtemp(folder) ? 0 : -1;
}

static int remove_folder(void **state)
{
    (void)state;
    return directory_remove_all(AT_FDCWD, folder);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_capture_is_cancelled),
        cmocka_unit_test(test_no_attempt),
        cmocka_unit_test(test_restore_waits),
    };

    return cmocka_run_group_tests(tests, make_folder, remove_folder);
}
