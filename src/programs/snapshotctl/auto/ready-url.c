/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/ready-url.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/action/action.h"
#include "programs/snapshotctl/auto/request.h"

enum { HTTP_PORT = 80, HTTPS_PORT = 443 };

/* The URL is not quoted, because it may have a key. */
static int refuse_url(const char *problem, struct error *error)
{
    return error_set(error, "usage", 0, "--ready %s, as in http://localhost:8000/health", problem);
}

/* Requests go to the address at which the program listens, so the host only must not mislead. */
static bool is_local_host(const char *host)
{
    struct in_addr address;

    if (inet_pton(AF_INET, host, &address) == 1)
        return address.s_addr == INADDR_ANY || ntohl(address.s_addr) >> 24 == IN_LOOPBACKNET;
    return !*host || strcasecmp(host, "localhost") == 0 || text_equal(host, "[::1]") ||
           text_equal(host, "[::]");
}

/* `authority` is HOST:PORT, HOST or PORT. `usual`: the port of the scheme, or 0 without one. */
static int read_local_port(const char *authority, int usual, int *ret_port, struct error *error)
{
    const char *bracket = strrchr(authority, ']');
    const char *colon = strrchr(bracket ? bracket : authority, ':');
    const bool is_number = *authority && !authority[strspn(authority, "0123456789")];
    const char *digits = is_number ? authority : colon ? colon + 1 : NULL;
    const size_t length = is_number ? 0 : colon ? (size_t)(colon - authority) : strlen(authority);
    CLEANUP(free_ptr) char *host = text_format("%.*s", (int)length, authority);
    int port = *authority ? usual : 0;

    if (strchr(authority, '@'))
        return refuse_url("takes no user or password; name a route that needs none", error);
    if (!is_local_host(host))
        return refuse_url("asks only the program itself, at whichever address it listens. "
                          "So the host must be localhost",
                          error);
    if ((digits && text_to_int(digits, &port) < 0) || port < 1 || port > UINT16_MAX)
        return refuse_url("needs a port from 1 to 65535", error);
    *ret_port = port;
    return 0;
}

/* `rest` follows the authority. */
static json_t *describe_ready_request(const char *scheme, const char *authority, const char *rest)
{
    const int length = (int)strcspn(rest, "#");
    CLEANUP(free_ptr) char *path = text_format("%s%.*s", *rest == '/' ? "" : "/", length, rest);
    json_t *http = json_build("{so ss*}", "path", json_string_nocheck(path), "scheme", scheme);
    json_t *action =
        json_build("{so sb si}", "http", http, "repeat", 1, "timeoutSeconds", AUTO_READY_SECONDS);

    /* Some servers answer only to the names that they know. */
    if (strncasecmp(authority, "localhost", strlen("localhost")) == 0)
        (void)json_object_set_new(http, "headers", json_build("{ss}", "Host", authority));
    /* The user has named no route, and many servers have none at "/". */
    if (length == 0)
        (void)json_object_set_new(action, "statuses", json_build("[sss]", "2xx", "3xx", "4xx"));
    return action;
}

int ready_url_parse(const char *url, json_t **ret_profile, struct error *error)
{
    const bool is_secure = strncasecmp(url, "https://", strlen("https://")) == 0;
    const bool is_plain = strncasecmp(url, "http://", strlen("http://")) == 0;
    const char *start = is_secure || is_plain ? strchr(url, '/') + 2 : url;
    const size_t length = strcspn(start, "/?#");
    CLEANUP(free_ptr) char *authority = text_format("%.*s", (int)length, start);
    json_auto_t *action = NULL;
    int port = is_secure ? HTTPS_PORT : is_plain ? HTTP_PORT : 0, r;

    if (text_ends_with(authority, ":") && text_starts_with(start + length, "//"))
        return refuse_url("takes a URL that begins with http:// or https://", error);
    r = read_local_port(authority, port, &port, error);
    if (r < 0)
        return r;
    action = describe_ready_request(is_secure ? "https" : NULL, authority, start + length);
    if (hook_action_check(action, NULL) < 0)
        return refuse_url("needs a short route in ASCII, with %20 for a blank", error);
    *ret_profile = json_build("{si s[O]}", "port", port, "ready", action);
    return 0;
}

json_t *ready_url_combine(const json_t *of_url, const json_t *own, const json_t *found)
{
    static const char *const of_engine[] = {"socket", "certificate", "pathPrefix", "warmUp",
                                            "pause",  "advice",      "canary",     NULL};
    json_t *combined = own ? json_deep_copy(own) : json_object();
    json_t *ready = json_deep_copy(json_object_get(of_url, "ready"));
    json_t *port = json_object_get(of_url, "port");

    /* With a port of its own, the request gets neither the prefix nor the scheme of an engine. */
    (void)json_object_set(json_object_get(json_array_get(ready, 0), "http"), "port", port);
    /* These may keep values for later requests. */
    (void)json_array_extend(ready, json_object_get(found, "ready"));
    (void)json_object_set_new(combined, "ready", ready);
    (void)json_object_set(combined, "port", port);
    /* The program may start an engine later, whose requests are not meant for this port. */
    for (const char *const *member = of_engine; !found && *member; member++)
        (void)json_object_set_new(combined, *member, json_null());
    return combined;
}
