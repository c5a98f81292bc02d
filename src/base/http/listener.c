/* SPDX-License-Identifier: Apache-2.0 */
#include "base/http/listener.h"

#include <errno.h>
#include <microhttpd.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/http/connections.h"

enum { CONNECTION_TIMEOUT_SEC = 30, TICK_USEC = 1000000 };

struct http_listener {
    struct loop *loop;
    const char *error_code;
    const struct http_handler *handler;
    void *context;
    const char *private_key, *certificate;
    struct MHD_Daemon *daemon;
    struct loop_source *source, *timer;
    struct http_connections connections;
};

int http_parse_address(const char *text, char **ret_host, int *ret_port)
{
    const char *colon = strrchr(text, ':');
    const char *begin = text, *end = colon;
    int port;

    if (!colon || text_to_int(colon + 1, &port) < 0 || port < 1 || port > 65535)
        return -EINVAL;
    if (*begin == '[' && end > begin && end[-1] == ']') {
        begin++;
        end--;
    }
    *ret_host = end > begin ? text_format("%.*s", (int)(end - begin), begin) : NULL;
    *ret_port = port;
    return 0;
}

static int queue_answer(struct MHD_Connection *connection, unsigned status,
                        const char *content_type, char *text, bool is_last)
{
    struct MHD_Response *response =
        MHD_create_response_from_buffer(text ? strlen(text) : 0, text ? text : (char *)"",
                                        text ? MHD_RESPMEM_MUST_FREE : MHD_RESPMEM_PERSISTENT);
    enum MHD_Result queued;

    if (!response)
        return -EIO;
    (void)MHD_add_response_header(response, "Content-Type", content_type);
    if (is_last)
        (void)MHD_add_response_header(response, "Connection", "close");
    queued = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return queued == MHD_YES ? 0 : -EIO;
}

int http_answer(struct MHD_Connection *connection, unsigned status, const char *content_type,
                char *text)
{
    return queue_answer(connection, status, content_type, text, false);
}

int http_answer_last(struct MHD_Connection *connection, unsigned status, const char *content_type,
                     char *text)
{
    return queue_answer(connection, status, content_type, text, true);
}

/* Runs libmicrohttpd, and sets the timer for its next timeout. While connections are open, the
 * timer runs at least every second, to close those that are too slow. */
static void serve_clients(struct http_listener *server)
{
    MHD_UNSIGNED_LONG_LONG timeout = 0;
    uint64_t now = loop_now(server->loop);
    bool was_full = server->connections.count == HTTP_CONNECTIONS_MAXIMUM;

    http_connections_expire(&server->connections, now);
    (void)MHD_run(server->daemon);
    /* It accepts connections again only in the run after the one that has made room. */
    if (was_full)
        (void)MHD_run(server->daemon);
    if (MHD_get_timeout(server->daemon, &timeout) != MHD_YES)
        loop_timer_set(server->timer, LOOP_NEVER);
    else
        loop_timer_set(server->timer,
                       now + (timeout * 1000 < TICK_USEC ? timeout * 1000 : TICK_USEC));
}

static void on_server_ready(struct loop_source *source, int fd, uint32_t events, void *context)
{
    (void)source;
    (void)fd;
    (void)events;
    serve_clients(context);
}

static void on_server_timer(struct loop_source *source, uint64_t now_usec, void *context)
{
    (void)source;
    (void)now_usec;
    serve_clients(context);
}

/* libmicrohttpd stores `*state` for the lifetime of a connection. */
static void on_connection(void *context, struct MHD_Connection *connection, void **state,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http_listener *server = context;

    if (code == MHD_CONNECTION_NOTIFY_STARTED)
        *state = http_connection_new(&server->connections, connection, loop_now(server->loop));
    else if (*state)
        http_connection_free(&server->connections, *state);
}

static struct http_connection *find_connection(struct MHD_Connection *connection)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);

    return info ? info->socket_context : NULL;
}

bool http_listener_suspend(struct http_listener *server, struct MHD_Connection *connection)
{
    struct http_connection *found = find_connection(connection);

    if (!found || !http_connection_wait(&server->connections, found))
        return false;
    MHD_suspend_connection(connection);
    return true;
}

void http_listener_resume(struct http_listener *server, struct MHD_Connection *connection)
{
    /* libmicrohttpd continues the request when it runs next, and no event of a descriptor causes
     * that. */
    MHD_resume_connection(connection);
    loop_timer_set(server->timer, loop_now(server->loop));
}

/* libmicrohttpd calls this several times for each request: for the header, for each piece of the
 * body, and at the end. It stores `*state` between these calls. */
static enum MHD_Result on_request(void *context, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *data,
                                  size_t *size, void **state)
{
    struct http_listener *server = context;

    (void)version;
    if (!*state) {
        *state = server->handler->begin(connection, method, url, server->context);
        return MHD_YES;
    }
    if (*size) {
        server->handler->data(*state, data, *size);
        /* libmicrohttpd expects the number of bytes that were not consumed. */
        *size = 0;
        return MHD_YES;
    }
    return server->handler->answer(*state) == 0 ? MHD_YES : MHD_NO;
}

static void on_completed(void *context, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode code)
{
    const struct http_listener *server = context;
    struct http_connection *found = find_connection(connection);

    (void)code;
    if (*state)
        server->handler->end(*state);
    *state = NULL;
    if (found)
        http_connection_answered(found, loop_now(server->loop));
}

/* The kernel may have been built or started without IPv6. */
static bool kernel_has_ipv6(void)
{
    CLEANUP(close_fd) int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

    return fd >= 0;
}

static int resolve_own_address(const char *host, int port, struct addrinfo **ret)
{
    struct addrinfo hints = {.ai_family = AF_UNSPEC,
                             .ai_socktype = SOCK_STREAM,
                             .ai_flags = AI_PASSIVE | AI_NUMERICSERV | AI_NUMERICHOST};
    CLEANUP(free_ptr) char *service = text_format("%d", port);

    /* Pods of some clusters have IPv6 addresses only. A socket for all IPv6 addresses also accepts
     * IPv4 connections. */
    if (!host)
        hints.ai_family = kernel_has_ipv6() ? AF_INET6 : AF_INET;
    if (host && strcmp(host, "localhost") == 0)
        host = "127.0.0.1";
    return getaddrinfo(host, service, &hints, ret);
}

static struct MHD_Daemon *start_daemon(struct http_listener *server, const struct sockaddr *address)
{
    unsigned flags = MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME |
                     (address->sa_family == AF_INET6 ? MHD_USE_DUAL_STACK : 0) |
                     (server->private_key ? MHD_USE_TLS : 0);
    struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_MEM_KEY, 0, (char *)server->private_key},
        {MHD_OPTION_HTTPS_MEM_CERT, 0, (char *)server->certificate},
        {MHD_OPTION_HTTPS_PRIORITIES, 0, (char *)"NORMAL:-VERS-TLS1.0:-VERS-TLS1.1"},
        {MHD_OPTION_END, 0, NULL}};

    if (!server->private_key)
        tls[0].option = MHD_OPTION_END;
    return MHD_start_daemon(flags, 0, NULL, NULL, on_request, server, MHD_OPTION_SOCK_ADDR, address,
                            MHD_OPTION_CONNECTION_LIMIT, (unsigned)HTTP_CONNECTIONS_MAXIMUM,
                            MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)CONNECTION_TIMEOUT_SEC,
                            MHD_OPTION_NOTIFY_COMPLETED, on_completed, server,
                            MHD_OPTION_NOTIFY_CONNECTION, on_connection, server, MHD_OPTION_ARRAY,
                            tls, MHD_OPTION_END);
}

static int server_listen(struct http_listener *server, const char *text, struct error *error)
{
    CLEANUP(free_ptr) char *host = NULL;
    struct addrinfo *addresses = NULL;
    int port;

    if (http_parse_address(text, &host, &port) < 0 ||
        resolve_own_address(host, port, &addresses) != 0)
        return error_set(error, server->error_code, EINVAL,
                         "'%s' is not a valid address: use HOST:PORT, where HOST is an IP address",
                         text);
    /* libmicrohttpd returns no reason, and not each of its failures sets errno. */
    errno = 0;
    server->daemon = start_daemon(server, addresses->ai_addr);
    freeaddrinfo(addresses);
    if (!server->daemon)
        return error_set(error, server->error_code, errno, "Can't listen on '%s'", text);
    return 0;
}

static int join_loop(struct http_listener *server, struct error *error)
{
    const union MHD_DaemonInfo *info =
        MHD_get_daemon_info(server->daemon, MHD_DAEMON_INFO_EPOLL_FD);

    if (!info)
        return error_set(error, server->error_code, ENOTSUP,
                         "libmicrohttpd does not support epoll");
    loop_add_timer(server->loop, LOOP_NEVER, on_server_timer, server, &server->timer);
    return loop_add_fd(server->loop, info->epoll_fd, EPOLLIN, on_server_ready, server,
                       &server->source, error);
}

int http_listener_new(const struct http_listener_options *options, struct http_listener **ret,
                      struct error *error)
{
    struct http_listener *server = allocate(sizeof *server);
    int r;

    server->loop = options->loop;
    server->error_code = options->error_code;
    server->handler = options->handler;
    server->context = options->context;
    server->private_key = options->private_key;
    server->certificate = options->certificate;
    server->connections.queues = options->queues;
    r = server_listen(server, options->address, error);
    if (r == 0)
        r = join_loop(server, error);
    if (r < 0) {
        http_listener_free(server);
        return r;
    }
    *ret = server;
    return 0;
}

void http_listener_free(struct http_listener *server)
{
    if (!server)
        return;
    loop_source_free(server->source);
    loop_source_free(server->timer);
    http_connections_resume_all(&server->connections);
    if (server->daemon)
        MHD_stop_daemon(server->daemon);
    free(server);
}
