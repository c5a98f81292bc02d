/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#include "base/basic/text.h"
#include "host/criu/sockets/steps.h"

/* The length of a name without the suffix of an earlier copy, and without zeros at its end. */
static size_t trimmed_length(const ProtobufCBinaryData *name)
{
    const uint8_t *suffix = memchr(name->data, '.', name->len);
    size_t length = suffix ? (size_t)(suffix - name->data) : name->len;

    /* A name is padded with zeros if the program has passed all of sun_path to bind(2). They would
     * leave no room for the suffix. */
    while (length > 1 && name->data[length - 1] == 0)
        length--;
    return length;
}

/* Appends the suffix to a name. All sockets with the same name get the same new one. So a listener
 * still matches the connections that it has accepted, and a datagram socket those that send to
 * it. */
static int rename_socket(ProtobufCBinaryData *name, const char *clone)
{
    size_t length = trimmed_length(name), added = strlen(clone) + 1;
    uint8_t *renamed;

    if (length + added > sizeof((struct sockaddr_un *)0)->sun_path)
        return -ENAMETOOLONG;
    renamed = allocate(length + added);
    memcpy(renamed, name->data, length);
    renamed[length] = '.';
    memcpy(renamed + length + 1, clone, added - 1);
    free(name->data);
    *name = (ProtobufCBinaryData){.data = renamed, .len = length + added};
    return 0;
}

int network_rename_unix(struct saved_sockets *saved, const struct network_plan *plan,
                        struct network_summary *summary, struct error *error)
{
    for (size_t i = 0; i < saved->count && plan->clone; i++) {
        struct saved_socket *socket = &saved->sockets[i];
        ProtobufCBinaryData *name;
        int r;

        if (socket->role != ROLE_UNIX)
            continue;
        name = &socket->entry->unix_socket->name;
        if (!unix_name_is_kernel_given(name))
            continue;
        r = rename_socket(name, plan->clone);
        if (r < 0)
            return error_set(error, "socket-image", r, "Can't rename a unix socket");
        socket->changed = true;
        summary->renamed++;
    }
    return 0;
}
