/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/web/web.h"

#include <stdlib.h>

#include "base/basic/text.h"
#include "base/http/listener.h"
#include "programs/agent/web/web-request.h"

struct web {
    struct web_options options;
    struct http_listener *server;
};

static void *begin_request(struct MHD_Connection *connection, const char *method, const char *path,
                           void *context)
{
    const struct web *web = context;
    const struct web_services services = {.settings = web->options.settings,
                                          .reconciler = web->options.reconciler,
                                          .metrics = web->options.metrics,
                                          .server = web->server};

    return web_request_new(&services, connection, method, path);
}

static void add_data(void *request, const char *data, size_t length)
{
    web_request_data(request, data, length);
}

static int answer_request(void *request)
{
    return web_request_answer(request);
}

static void end_request(void *request)
{
    web_request_free(request);
}

int web_new(const struct web_options *options, struct web **ret, struct error *error)
{
    static const struct http_handler handler = {begin_request, add_data, answer_request,
                                                end_request};
    struct web *web = allocate(sizeof *web);
    const struct http_listener_options server = {.loop = options->loop,
                                                 .address = options->settings->listen_address,
                                                 .error_code = "agent-listen",
                                                 .handler = &handler,
                                                 .context = web};
    int r;

    web->options = *options;
    r = http_listener_new(&server, &web->server, error);
    if (r < 0) {
        free(web);
        return r;
    }
    *ret = web;
    return 0;
}

void web_free(struct web *web)
{
    if (!web)
        return;
    http_listener_free(web->server);
    free(web);
}
