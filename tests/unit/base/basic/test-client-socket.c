/* SPDX-License-Identifier: Apache-2.0 */
#include <arpa/inet.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/client-socket.h"
#include "base/basic/clock.h"

enum { WAIT_SECONDS = 30 /* less than a TIME-WAIT */ };

struct connection {
    struct sockaddr_in address;
    int client, server;
};

/* The server has sent an answer that the client has not read, and no longer listens. */
static struct connection open_connection(void)
{
    struct connection both = {
        .address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}},
        .client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    CLEANUP(close_fd) int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr *address = (struct sockaddr *)&both.address;
    socklen_t length = sizeof both.address;

    assert_int_equal(bind(listener, address, length), 0);
    assert_int_equal(getsockname(listener, address, &length), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(connect(both.client, address, length), 0);
    both.server = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    assert_int_equal(write(both.server, "answer", 6), 6);
    assert_int_equal(poll(&(struct pollfd){.fd = both.client, .events = POLLIN}, 1, -1), 1);
    return both;
}

static void await_free_port(const struct sockaddr_in *address)
{
    CLEANUP(close_fd) int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const uint64_t begun = clock_now_usec();

    while (bind(fd, (const struct sockaddr *)address, sizeof *address) < 0) {
        assert_true(clock_seconds_since(begun) < WAIT_SECONDS);
        clock_sleep_msec(10);
    }
}

static void a_server_that_closes_first_gets_its_port_back(void **state)
{
    (void)state;
    for (int is_half = 0; is_half <= 1; is_half++) {
        struct connection both = open_connection();

        if (is_half)
            assert_int_equal(shutdown(both.server, SHUT_WR), 0);
        else
            close_fd(&both.server);
        assert_int_equal(poll(&(struct pollfd){.fd = both.client, .events = POLLRDHUP}, 1, -1), 1);
        client_socket_close(&both.client);
        close_fd(&both.server);
        await_free_port(&both.address);
    }
}

static void a_server_that_still_reads_sees_no_reset(void **state)
{
    struct connection both = open_connection();
    char byte;

    (void)state;
    client_socket_close(&both.client);
    assert_int_equal(both.client, -1);
    assert_int_equal(read(both.server, &byte, 1), 0);
    close_fd(&both.server);
    await_free_port(&both.address);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_server_that_closes_first_gets_its_port_back),
        cmocka_unit_test(a_server_that_still_reads_sees_no_reset),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
