/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <stdio.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/http/listener.h"

static struct loop *loop;
static struct http_listener *server;
static unsigned ended;

static void *begin_request(struct MHD_Connection *connection, const char *method, const char *path,
                           void *context)
{
    (void)method;
    (void)path;
    (void)context;
    return connection;
}

static int postpone_answer(void *connection)
{
    assert_true(http_listener_suspend(server, connection));
    loop_stop(loop, 0);
    return 0;
}

static void end_request(void *request)
{
    (void)request;
    ended++;
}

static void test_end_with_a_waiting_request(void **state)
{
    static const struct http_handler handler = {begin_request, NULL, postpone_answer, end_request};
    struct http_listener_options options = {.error_code = "agent-listen", .handler = &handler};
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    CLEANUP(close_fd) int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CLEANUP(free_ptr) char *text = NULL;
    socklen_t length = sizeof address;

    (void)state;
    /* The server gets the client's port, which is free, at another address. */
    assert_int_equal(bind(fd, (struct sockaddr *)&address, length), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &length), 0);
    address.sin_addr.s_addr = inet_addr("127.0.1.2");
    options.address = text = text_format("127.0.1.2:%d", ntohs(address.sin_port));
    assert_int_equal(loop_new(NULL, &loop, NULL), 0);
    options.loop = loop;
    assert_int_equal(http_listener_new(&options, &server, NULL), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, length), 0);
    assert_true(dprintf(fd, "GET / HTTP/1.0\r\n\r\n") > 0);
    assert_int_equal(loop_run(loop), 0);
    http_listener_free(server);
    assert_int_equal(ended, 1);
    loop_free(loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_end_with_a_waiting_request)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
