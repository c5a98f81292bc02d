/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP client with a server in the same loop. Uses its own headers and error codes, as a client
 * of an object store would. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/http/client.h"

enum { TAKEN_MAXIMUM = 64 };

static const struct http_codes codes = {.unreachable = "store-unreachable",
                                        .untrusted = "store-untrusted",
                                        .timeout = "store-timeout",
                                        .too_large = "store-too-large",
                                        .protocol = "store-protocol"};

/* Sends a text on each connection when it has received the header of the request. */
struct server {
    struct loop *loop;
    int socket, connection;
    struct loop_source *accepts, *reads;
    const char *answer;
    struct buffer request;
    char *url;
};

struct answer {
    struct loop *loop;
    int status;
    unsigned retry_after_msec;
    struct buffer body;
    char *code; /* NULL: the answer was complete */
};

static void server_read(struct loop_source *source, int fd, uint32_t events, void *context)
{
    struct server *server = context;
    char piece[4096];
    ssize_t count = recv(fd, piece, sizeof piece, 0);

    (void)events;
    assert_true(count >= 0);
    assert_int_equal(buffer_append(&server->request, piece, (size_t)count), 0);
    if (count > 0 && !strstr(server->request.data, "\r\n\r\n"))
        return;
    if (server->answer)
        assert_int_equal(send(fd, server->answer, strlen(server->answer), MSG_NOSIGNAL),
                         strlen(server->answer));
    if (count == 0 || server->answer) {
        loop_source_free(source);
        server->reads = NULL;
        close_fd(&server->connection);
    }
}

static void server_accept(struct loop_source *source, int fd, uint32_t events, void *context)
{
    struct server *server = context;

    (void)source;
    (void)events;
    server->connection = accept4(fd, NULL, NULL, SOCK_CLOEXEC);
    assert_true(server->connection >= 0);
    assert_int_equal(loop_add_fd(server->loop, server->connection, EPOLLIN, server_read, server,
                                 &server->reads, NULL),
                     0);
}

static void server_start(struct server *server, struct loop *loop, const char *answer)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;

    *server = (struct server){
        .loop = loop, .connection = -1, .answer = answer, .request = BUFFER_INIT(65536)};
    server->socket = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(server->socket, (struct sockaddr *)&address, length), 0);
    assert_int_equal(listen(server->socket, 4), 0);
    assert_int_equal(getsockname(server->socket, (struct sockaddr *)&address, &length), 0);
    server->url = text_format("http://127.0.0.1:%d/bucket", ntohs(address.sin_port));
    assert_int_equal(
        loop_add_fd(loop, server->socket, EPOLLIN, server_accept, server, &server->accepts, NULL),
        0);
}

static void server_stop(struct server *server)
{
    loop_source_free(server->accepts);
    loop_source_free(server->reads);
    close_fd(&server->socket);
    close_fd(&server->connection);
    buffer_done(&server->request);
    free(server->url);
}

static void take_head(const struct http_head *head, void *context)
{
    struct answer *answer = context;

    answer->status = head->status;
    answer->retry_after_msec = head->retry_after_msec;
}

static int take_data(const char *data, size_t length, void *context)
{
    struct answer *answer = context;

    return buffer_append(&answer->body, data, length);
}

static void take_end(const struct error *error, void *context)
{
    struct answer *answer = context;

    answer->code = error ? text_copy(error->code) : NULL;
    loop_stop(answer->loop, 0);
}

static struct answer run_request(struct server *server, const struct http_request *request)
{
    const struct http_server store = {.url = server->url, .kind = "object store", .codes = &codes};
    struct answer answer = {.loop = server->loop, .body = BUFFER_INIT(TAKEN_MAXIMUM)};
    const struct http_receiver receiver = {take_head, take_data, take_end, &answer};
    struct http_transport transport;
    void *exchange;

    assert_int_equal(http_client_new(server->loop, &store, &transport, NULL), 0);
    assert_int_equal(transport.ops->start(transport.self, request, &receiver, &exchange, NULL), 0);
    (void)loop_run(server->loop);
    transport.ops->free(transport.self);
    return answer;
}

static void test_range_and_signature_are_headers(void **state)
{
    static const struct http_header headers[] = {
        {"Range", "bytes=10-13"}, {"Authorization", "AWS4-HMAC-SHA256 x"}, {NULL, NULL}};
    const struct http_request request = {
        .method = "GET", .target = "/key?part=1", .headers = headers};
    struct server server;
    struct answer answer;
    struct loop *loop;

    (void)state;
    assert_int_equal(loop_new(NULL, &loop, NULL), 0);
    server_start(&server, loop,
                 "HTTP/1.1 206 Partial Content\r\nRetry-After: 2\r\nContent-Length: 4\r\n\r\nfour");
    answer = run_request(&server, &request);
    assert_int_equal(answer.status, 206);
    assert_int_equal(answer.retry_after_msec, 2000);
    assert_string_equal(answer.body.data, "four");
    assert_null(answer.code);
    assert_true(text_starts_with(server.request.data, "GET /bucket/key?part=1 HTTP/1.1\r\n"));
    assert_non_null(strstr(server.request.data, "\r\nRange: bytes=10-13\r\n"));
    assert_non_null(strstr(server.request.data, "\r\nAuthorization: AWS4-HMAC-SHA256 x\r\n"));
    buffer_done(&answer.body);
    server_stop(&server);
    loop_free(loop);
}

/* Only the proxy can resolve the name of the server. */
static void test_proxy_resolves(void **state)
{
    const struct http_request request = {.method = "GET", .target = "/key"};
    struct server server;
    struct answer answer;
    struct loop *loop;
    char *url;

    (void)state;
    assert_int_equal(loop_new(NULL, &loop, NULL), 0);
    server_start(&server, loop, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfour");
    url = server.url;
    server.url = text_copy("http://store.invalid/bucket");
    assert_int_equal(setenv("http_proxy", url, 1), 0);
    answer = run_request(&server, &request);
    assert_int_equal(unsetenv("http_proxy"), 0);
    assert_null(answer.code);
    assert_string_equal(answer.body.data, "four");
    assert_true(text_starts_with(server.request.data, "GET http://store.invalid/bucket/key "));
    free(url);
    buffer_done(&answer.body);
    server_stop(&server);
    loop_free(loop);
}

/* Different failures of a server, and the error code that the caller gets. */
static void test_codes_are_those_of_the_user(void **state)
{
    static const struct {
        const char *answer, *code;
    } cases[] = {
        {"HTTP/1.1 200 OK\r\nContent-Length: 65\r\n\r\n"
         "12345678901234567890123456789012345678901234567890123456789012345",
         "store-too-large"},
        {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfour", "store-unreachable"},
        {"SSH-2.0-server\r\n\r\n", "store-protocol"},
        {NULL, "store-timeout"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct http_request request = {
            .method = "GET", .target = "/key", .timeout_msec = cases[i].answer ? 0 : 50};
        struct server server;
        struct answer answer;
        struct loop *loop;

        assert_int_equal(loop_new(NULL, &loop, NULL), 0);
        server_start(&server, loop, cases[i].answer);
        answer = run_request(&server, &request);
        assert_string_equal(answer.code, cases[i].code);
        free(answer.code);
        buffer_done(&answer.body);
        server_stop(&server);
        loop_free(loop);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_range_and_signature_are_headers),
        cmocka_unit_test(test_proxy_resolves),
        cmocka_unit_test(test_codes_are_those_of_the_user),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
