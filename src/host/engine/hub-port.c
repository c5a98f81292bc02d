/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/hub-port.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"

enum { HTTP_PORT = 80, HTTPS_PORT = 443 };

static uint16_t port_of_url(const char *url)
{
    const char *scheme_end = strstr(url, "://"), *start = scheme_end ? scheme_end + 3 : url;
    CLEANUP(free_ptr) char *authority = text_format("%.*s", (int)strcspn(start, "/"), start);
    const char *colon = strrchr(authority, ':');
    int port;

    if (colon && text_to_int(colon + 1, &port) == 0 && port > 0 && port <= UINT16_MAX)
        return (uint16_t)port;
    return text_starts_with(url, "https:") ? HTTPS_PORT : HTTP_PORT;
}

uint16_t hub_port_of(const struct hook_target *target)
{
    json_auto_t *names = json_build("[sss]", "HF_ENDPOINT", "https_proxy", "HTTPS_PROXY");
    CLEANUP(free_ptr) char *url = hook_target_setting(target, NULL, names);

    return url ? port_of_url(url) : HTTPS_PORT;
}
