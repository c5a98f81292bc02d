/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP server of the agent, with clients that try to use all of its connections. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <errno.h>
#include <seccomp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "programs/agent/web/web.h"

enum { GREEDY = 200, STEPS = 20000 };

struct bench {
    struct virtual_clock clock;
    struct loop_clock loop_clock;
    struct loop *loop;
    struct web *web;
    struct agent_settings settings;
    struct sockaddr_in address;
};

/* A port that was free a moment ago on all addresses: closed connections of the tests before keep
 * theirs on 127.0.0.N for a minute. */
static int free_port(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_ANY)};
    socklen_t length = sizeof address;
    CLEANUP(close_fd) int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_int_equal(bind(fd, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &length), 0);
    return ntohs(address.sin_port);
}

static void start(void **state, const char *host)
{
    struct bench *bench = allocate(sizeof *bench);
    struct web_options options = {.settings = &bench->settings};
    int port = free_port();

    bench->clock.now_usec = 1000000;
    bench->loop_clock = virtual_clock_of(&bench->clock);
    assert_int_equal(loop_new(&bench->loop_clock, &bench->loop, NULL), 0);
    bench->settings.node = (char *)"n1";
    bench->settings.listen_address = text_format("%s:%d", host, port);
    bench->address = (struct sockaddr_in){.sin_family = AF_INET,
                                          .sin_port = htons((uint16_t)port),
                                          .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    options.loop = bench->loop;
    assert_int_equal(web_new(&options, &bench->web, NULL), 0);
    *state = bench;
}

static int set_up(void **state)
{
    start(state, "127.0.0.1");
    return 0;
}

static int set_up_all_addresses(void **state)
{
    start(state, "");
    return 0;
}

/* From here on, this process is on a kernel without IPv6. */
static int set_up_without_ipv6(void **state)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);

    assert_int_equal(seccomp_rule_add(filter, SCMP_ACT_ERRNO(EAFNOSUPPORT), SCMP_SYS(socket), 1,
                                      SCMP_A0(SCMP_CMP_EQ, AF_INET6, 0)),
                     0);
    assert_int_equal(seccomp_load(filter), 0);
    seccomp_release(filter);
    start(state, "");
    return 0;
}

static int tear_down(void **state)
{
    struct bench *bench = *state;

    web_free(bench->web);
    loop_free(bench->loop);
    free(bench->settings.listen_address);
    free(bench);
    return 0;
}

/* `from`: the last byte of the client's own address, 127.0.0.N. */
static int connect_from(struct bench *bench, unsigned from, const char *request)
{
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x7f000000 + from)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_int_equal(bind(fd, (struct sockaddr *)&own, sizeof own), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&bench->address, sizeof bench->address), 0);
    assert_int_equal(send(fd, request, strlen(request), MSG_NOSIGNAL), strlen(request));
    while (loop_step(bench->loop))
        ;
    return fd;
}

/* The answer on a connection. "": it was closed without one. */
static void expect_answer(struct bench *bench, int fd, const char *expected)
{
    char answer[512] = "";
    ssize_t n = -1;

    for (int i = 0; n < 0 && i < STEPS; i++) {
        (void)loop_step(bench->loop);
        n = recv(fd, answer, sizeof answer - 1, MSG_DONTWAIT);
        if (n < 0 && errno == ECONNRESET)
            n = 0;
        else if (n < 0)
            (void)usleep(1000);
    }
    assert_true(n >= 0);
    answer[n] = 0;
    answer[strcspn(answer, "\r")] = 0;
    assert_string_equal(answer, expected);
}

/* More connections than the server accepts. None of them sends a whole request. */
static void crowd(struct bench *bench, int *fds, unsigned clients)
{
    for (unsigned i = 0; i < GREEDY; i++)
        fds[i] = connect_from(bench, 2 + i % clients, "GET /health HTTP/1.1\r\nHost: x\r\nX: ");
}

static void check_crowd(struct bench *bench, unsigned clients)
{
    int fds[GREEDY];

    crowd(bench, fds, clients);
    for (int i = 0; i < 10; i++) {
        CLEANUP(close_fd) int fd = connect_from(bench, 1, "GET /health HTTP/1.0\r\n\r\n");

        expect_answer(bench, fd, "HTTP/1.1 200 OK");
    }
    for (int i = 0; i < GREEDY; i++)
        (void)close(fds[i]);
}

static void test_greedy_client(void **state)
{
    check_crowd(*state, 1);
}

static void test_many_greedy_clients(void **state)
{
    check_crowd(*state, 50);
}

/* The client with the most connections loses one, not the oldest client. */
static void test_early_client_stays(void **state)
{
    struct bench *bench = *state;
    CLEANUP(close_fd) int early = connect_from(bench, 1, "GET /health HTTP/1.0\r\n");
    int fds[GREEDY];

    crowd(bench, fds, 1);
    assert_int_equal(send(early, "\r\n", 2, MSG_NOSIGNAL), 2);
    expect_answer(bench, early, "HTTP/1.1 200 OK");
    for (int i = 0; i < GREEDY; i++)
        (void)close(fds[i]);
}

/* A client can't keep a connection by sending single bytes. */
static void test_slow_client(void **state)
{
    struct bench *bench = *state;
    CLEANUP(close_fd) int fd = connect_from(bench, 1, "GET /health HTTP/1.0\r\nX: ");

    for (int i = 0; i < 9; i++) {
        bench->clock.now_usec += 1000000;
        assert_int_equal(send(fd, "a", 1, MSG_NOSIGNAL), 1);
        while (loop_step(bench->loop))
            ;
    }
    assert_int_equal(recv(fd, &(char){0}, 1, MSG_DONTWAIT), -1);
    assert_int_equal(errno, EAGAIN);
    bench->clock.now_usec += 2000000;
    expect_answer(bench, fd, "");
}

static void test_ipv4(void **state)
{
    CLEANUP(close_fd) int fd = connect_from(*state, 1, "GET /health HTTP/1.0\r\n\r\n");

    expect_answer(*state, fd, "HTTP/1.1 200 OK");
}

static void test_ipv6(void **state)
{
    const struct bench *bench = *state;
    const struct sockaddr_in6 address = {.sin6_family = AF_INET6,
                                         .sin6_port = bench->address.sin_port,
                                         .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    CLEANUP(close_fd) int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd < 0 || (connect(fd, (const struct sockaddr *)&address, sizeof address) < 0 &&
                   errno == EADDRNOTAVAIL))
        skip(); /* this machine has no IPv6 */
    assert_int_equal(send(fd, "GET /health HTTP/1.0\r\n\r\n", 24, MSG_NOSIGNAL), 24);
    expect_answer(*state, fd, "HTTP/1.1 200 OK");
}

#define TEST_AT(function, where) cmocka_unit_test_setup_teardown(function, where, tear_down)
#define TEST(function) TEST_AT(function, set_up)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(test_greedy_client),
                                       TEST(test_many_greedy_clients),
                                       TEST(test_early_client_stays),
                                       TEST(test_slow_client),
                                       TEST_AT(test_ipv4, set_up_all_addresses),
                                       TEST_AT(test_ipv6, set_up_all_addresses),
                                       TEST_AT(test_ipv4, set_up_without_ipv6)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
