/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <linux/capability.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "host/state/socket-options.h"

static int apply_with(uint64_t capabilities, const char *name, const char *value)
{
    const struct credentials creator = {.capabilities[CAPABILITIES_PERMITTED] = capabilities};
    CLEANUP(close_fd) int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    json_auto_t *list =
        json_pack("[{si si s{ss}}]", "pid", (int)getpid(), "fd", fd, "options", name, value);

    return socket_options_apply(list, getpid(), &creator, NULL);
}

static void only_some_values_need_a_capability(void **state)
{
    static const struct {
        const char *name, *ordinary, *privileged;
    } rows[] = {
        {"SO_PRIORITY", "03000000", "09000000"},
        {"IP_OPTIONS", "94040000" /* router alert */, "88040000" /* stream id */},
    };

    (void)state;
    if (geteuid() != 0) {
        print_message("this needs root\n");
        skip();
    }
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(apply_with(0, rows[i].name, rows[i].ordinary), 0);
        assert_true(apply_with(0, rows[i].name, rows[i].privileged) < 0);
        assert_int_equal(
            apply_with(1 << CAP_NET_RAW | 1 << CAP_NET_ADMIN, rows[i].name, rows[i].privileged), 0);
        assert_int_equal(apply_with(0, rows[i].name, "0x1"), -EBADMSG);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_some_values_need_a_capability)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
