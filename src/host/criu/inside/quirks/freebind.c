/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/freebind.h"

#include <netinet/in.h>
#include <stdlib.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/records.h"

static int directory = -1, file = -1; /* when saving */
static struct records addresses;      /* when restoring */

void freebind_begin(int images)
{
    if (getenv(INSIDE_SAVES_VARIABLE))
        directory = fd_move_up(dup(images));
    else
        addresses = records_open(images, FREEBIND_FILE, sizeof(struct sockaddr_in));
}

bool freebind_is_option(int level, int option)
{
    return (level == IPPROTO_IP && option == IP_FREEBIND) ||
           (level == IPPROTO_IPV6 && option == IPV6_FREEBIND);
}

static bool is_transparent(int fd)
{
    int on = 0;

    return getsockopt(fd, IPPROTO_IP, IP_TRANSPARENT, &on, &(socklen_t){sizeof on}) == 0 && on;
}

int freebind_save(int fd, char *value)
{
    struct sockaddr_in address = {0};
    socklen_t length = sizeof address;

    if (directory < 0)
        return 0;
    if (is_transparent(fd))
        *value = 1;
    if (!*value || getsockname(fd, (struct sockaddr *)&address, &length) < 0 ||
        address.sin_family != AF_INET)
        return 0;
    return records_append(directory, FREEBIND_FILE, &file, &address, sizeof address);
}

void freebind_before_bind(int fd, const struct sockaddr *address)
{
    const struct sockaddr_in *wanted = (const void *)address, *saved = addresses.data;
    const int on = 1;

    for (size_t i = 0; address->sa_family == AF_INET && i < addresses.count; i++) {
        if (saved[i].sin_addr.s_addr == wanted->sin_addr.s_addr &&
            saved[i].sin_port == wanted->sin_port) {
            (void)setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &on, sizeof on);
            return;
        }
    }
}
