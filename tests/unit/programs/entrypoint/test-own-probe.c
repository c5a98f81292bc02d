/* SPDX-License-Identifier: Apache-2.0 */
/* The probes that the gate runs, against servers on the loopback address. */
#include <arpa/inet.h>
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "programs/entrypoint/own-probe.h"

#define LIST(...) ((const char *[]){__VA_ARGS__, NULL})
#define HEALTHY "HTTP/1.1 200 OK\r\n\r\n"
#define LOADING "HTTP/1.1 503 Loading\r\n\r\nbody"

struct server {
    int listener, requests[2];
    const char **answers; /* one for each connection */
};

static int parse_arguments(const char **arguments, struct own_probe *ret_probe)
{
    return own_probe_parse((char **)(uintptr_t)arguments, ret_probe);
}

/* `expected`: the end of the reason, or NULL for a success. */
static void expect_verdict(const char **arguments, const char *expected)
{
    CLEANUP(free_ptr) char *reason = NULL;
    struct own_probe probe;

    assert_int_equal(parse_arguments(arguments, &probe), 0);
    reason = own_probe_run(&probe, 0);
    if (expected ? !reason || !text_ends_with(reason, expected) : reason != NULL)
        fail_msg("expected \"%s\", seen \"%s\"", expected ? expected : "", reason ? reason : "");
}

static char *bind_free_port(int *ret_socket)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;

    *ret_socket = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(*ret_socket, (struct sockaddr *)&address, length), 0);
    assert_int_equal(getsockname(*ret_socket, (struct sockaddr *)&address, &length), 0);
    return text_format("%d", ntohs(address.sin_port));
}

static int serve_answers(void *context)
{
    const struct server *server = context;

    for (const char **answer = server->answers; *answer; answer++) {
        CLEANUP(close_fd) int client = accept4(server->listener, NULL, NULL, SOCK_CLOEXEC);
        char request[1024];
        ssize_t n = read(client, request, sizeof request);

        if (n < 0 || file_write_all(server->requests[1], request, (size_t)n) < 0 ||
            file_write_all(client, *answer, strlen(*answer)) < 0)
            return 1;
    }
    return 0;
}

/* Returns the requests, until the next call. */
static const char *ask_server(const char *path, const char *header, const char **answers,
                              const char *expected)
{
    static char requests[8192];
    struct server server = {.answers = answers};
    CLEANUP(free_ptr) char *port = bind_free_port(&server.listener);
    CLEANUP(child_kill) pid_t pid = -1;

    assert_int_equal(listen(server.listener, 1), 0);
    assert_int_equal(pipe(server.requests), 0);
    pid = child_start(CHILD_DIES_WITH_PARENT, serve_answers, &server);
    assert_true(pid > 0);
    close_fd(&server.listener);
    close_fd(&server.requests[1]);
    expect_verdict(LIST("http", "127.0.0.1", port, path, header), expected);
    memset(requests, 0, sizeof requests);
    assert_true(read(server.requests[0], requests, sizeof requests - 1) > 0);
    close_fd(&server.requests[0]);
    return requests;
}

static void test_invalid_arguments(void **state)
{
    const char **const rows[] = {
        LIST(NULL),
        LIST("grpc", "", "80"),
        LIST("none", "more"),
        LIST("exec"),
        LIST("tcp", ""),
        LIST("tcp", "", "0"),
        LIST("tcp", "", "65536"),
        LIST("tcp", "server.invalid", "80"),
        LIST("http", "", "80"),
        LIST("http", "", "80", "health"),
        LIST("http", "", "80", "/", "Name"),
        LIST("http", "", "80", "/", "Name:a\r\nOther:b"),
    };
    struct own_probe probe;

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        assert_int_equal(parse_arguments(rows[i], &probe), -EINVAL);
    assert_int_equal(parse_arguments(LIST("tcp", "::1", "80"), &probe), 0);
}

static void test_statuses(void **state)
{
    (void)state;
    (void)ask_server("/", NULL, LIST(HEALTHY), NULL);
    (void)ask_server("/", NULL, LIST("HTTP/1.0 399 Odd\n\n"), NULL);
    (void)ask_server("/", NULL, LIST("HTTP/1.1 400 Bad\r\n\r\n"), "got status 400");
    (void)ask_server("/", NULL, LIST("HTTP/1.1 103 Hints\r\n\r\n" LOADING), "got status 503");
    (void)ask_server("/", NULL, LIST("SSH-2.0 200\r\n\r\n"), strerror(EPROTO));
    (void)ask_server("/", NULL, LIST("HTTP/1.1 200"), strerror(EPROTO));
}

static void test_request(void **state)
{
    const char *request = ask_server("/a b?c=d", "X-Key:a:b", LIST(HEALTHY), NULL);

    (void)state;
    assert_true(text_starts_with(request, "GET /a%20b?c=d HTTP/1.1\r\nHost: 127.0.0.1:"));
    assert_true(text_ends_with(request, "\r\nX-Key: a:b\r\n\r\n"));
    request = ask_server("/", "host:web", LIST(HEALTHY), NULL);
    assert_non_null(strstr(request, "\r\nhost: web\r\n"));
    assert_null(strstr(request, "127.0.0.1"));
}

#define REDIRECT(location) "HTTP/1.1 307 Moved\r\nlocation: " location "\r\n\r\n"

static void test_redirects(void **state)
{
    const char *requests = ask_server(
        "/", "Host:web", LIST(REDIRECT("/a/b"), REDIRECT("c"), REDIRECT("http://web/d"), LOADING),
        "got status 503");

    (void)state;
    assert_non_null(strstr(requests, "GET /a/c "));
    assert_non_null(strstr(requests, "GET /d "));
    (void)ask_server("/", NULL, LIST(REDIRECT("http://other.invalid/")), NULL);
}

static void test_port(void **state)
{
    CLEANUP(close_fd) int listener = -1;
    CLEANUP(free_ptr) char *port = bind_free_port(&listener);

    (void)state;
    expect_verdict(LIST("tcp", "127.0.0.1", port), strerror(ECONNREFUSED));
    assert_int_equal(listen(listener, 1), 0);
    expect_verdict(LIST("tcp", "localhost", port), NULL);
}

static void test_port_is_free_afterwards(void **state)
{
    struct server server = {.answers = LIST(HEALTHY)};
    CLEANUP(free_ptr) char *port = bind_free_port(&server.listener);
    CLEANUP(close_fd) int next = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr address;
    socklen_t length = sizeof address;
    pid_t pid;

    (void)state;
    assert_int_equal(getsockname(server.listener, &address, &length), 0);
    assert_int_equal(listen(server.listener, 1), 0);
    assert_int_equal(pipe(server.requests), 0);
    pid = child_start(CHILD_DIES_WITH_PARENT, serve_answers, &server);
    close_fd(&server.listener);
    expect_verdict(LIST("http", "127.0.0.1", port, "/"), NULL);
    assert_int_equal(child_wait(pid, CHILD_WAIT_FOREVER, NULL), 0);
    close_fd(&server.requests[0]);
    close_fd(&server.requests[1]);
    /* A TIME-WAIT would last for a minute. */
    for (const uint64_t begun = clock_now_usec(); bind(next, &address, length) < 0;) {
        assert_true(clock_seconds_since(begun) < 30);
        clock_sleep_msec(10);
    }
}

static int listen_later(void *listener)
{
    clock_sleep_msec(100);
    return listen(*(int *)listener, 1) < 0;
}

static void test_late_listener(void **state)
{
    CLEANUP(close_fd) int listener = -1;
    CLEANUP(free_ptr) char *port = bind_free_port(&listener), *reason = NULL;
    CLEANUP(child_kill) pid_t pid = -1;
    struct own_probe probe;

    (void)state;
    assert_int_equal(parse_arguments(LIST("tcp", "127.0.0.1", port), &probe), 0);
    reason = own_probe_run(&probe, 100);
    assert_true(text_ends_with(reason, strerror(ECONNREFUSED)));
    pid = child_start(CHILD_DIES_WITH_PARENT, listen_later, &listener);
    assert_null(own_probe_run(&probe, 60000));
}

static void test_commands(void **state)
{
    (void)state;
    expect_verdict(LIST("none"), NULL);
    expect_verdict(LIST("exec", "true"), NULL);
    expect_verdict(LIST("exec", "sh", "-c", "exit 3"), "'sh' ended with status 3");
    expect_verdict(LIST("exec", "sh", "-c", "kill -9 $$"), "by signal 9");
    expect_verdict(LIST("exec", "/no/such/program"), "status 127");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_invalid_arguments),
        cmocka_unit_test(test_statuses),
        cmocka_unit_test(test_request),
        cmocka_unit_test(test_redirects),
        cmocka_unit_test(test_port),
        cmocka_unit_test(test_port_is_free_afterwards),
        cmocka_unit_test(test_late_listener),
        cmocka_unit_test(test_commands),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
