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

static char *find_hub_url(const struct hook_target *target)
{
    json_auto_t *names = json_build("[sss]", "HF_ENDPOINT", "https_proxy", "HTTPS_PROXY");

    return hook_target_setting(target, NULL, names);
}

uint16_t hub_port_of(const struct hook_target *target)
{
    CLEANUP(free_ptr) char *url = find_hub_url(target);

    return url ? port_of_url(url) : HTTPS_PORT;
}

/* Not loopback, link-local, or of a private network (RFC 1918, RFC 6598, RFC 4193). */
static bool is_public_address(const uint8_t address[16])
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    const uint8_t first = address[12], second = address[13];

    if (memcmp(address, mapped, sizeof mapped) != 0)
        return (address[0] & 0xe0) == 0x20;
    return !(first == 127 || first == 10 || (first == 172 && (second & 0xf0) == 16) ||
             (first == 192 && second == 168) || (first == 169 && second == 254) ||
             (first == 100 && (second & 0xc0) == 64));
}

bool hub_connection_is_idle(const struct hook_target *target, const struct socket_entry *entry)
{
    CLEANUP(free_ptr) char *url = find_hub_url(target);

    if (entry->send_queue > 0 || entry->receive_queue > 0)
        return false;
    return url ? entry->remote_port == port_of_url(url)
               : entry->remote_port == HTTPS_PORT && is_public_address(entry->remote);
}
