/* SPDX-License-Identifier: Apache-2.0 */
/* A process without privileges can still talk to the API server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/http/client.h"
#include "programs/agent/process/confine.h"

/* What a confined process can do, and what it can't. */
static int use_network(void *context)
{
    static const struct http_codes codes = {"a", "b", "c", "d", "e"};
    const struct http_server server = {
        .url = "http://127.0.0.1:1", .kind = "server", .codes = &codes};
    struct http_transport transport;
    struct loop *loop;

    (void)context;
    if (confine(NULL, NULL) < 0 || geteuid() == 0)
        return 2;
    if (loop_new(NULL, &loop, NULL) < 0 || http_client_new(loop, &server, &transport, NULL) < 0)
        return 3;
    return 0;
}

static void test_client(void **state)
{
    int status = 0;
    pid_t child;

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    child = child_start(CHILD_DIES_WITH_PARENT, use_network, NULL);
    assert_true(child > 0);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_client)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
