/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/sockets/conflicts.h"

#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

/* All kinds together fit into a struct error_packet. */
enum { KIND_BYTES = 800, MESSAGE_BYTES = 8000 };

static const struct {
    const char *text, *cure;
} kinds[CONFLICT_KINDS] = {
    [CONFLICT_SOCKET_FILE] = {"Another process has the socket", NULL},
    [CONFLICT_TCP_PORT] =
        {"Another socket has the TCP port",
         "Move one with --port OLD=NEW, and those of ranks with --network shared"},
    [CONFLICT_UDP_PORT] = {"Another socket has the UDP port", NULL},
    [CONFLICT_ABSTRACT] = {"Another process has the abstract unix socket", NULL},
    [CONFLICT_ADDRESS] = {"This network lacks the address", "Replace it with --address OLD=NEW"},
    [CONFLICT_PEER] = {"No process receives datagrams at the unix socket", NULL},
};

void network_conflicts_add(struct network_conflicts *conflicts, enum network_conflict kind,
                           const char *name)
{
    CLEANUP(free_ptr) char *key = text_to_utf8(name);

    if (!conflicts->names[kind])
        conflicts->names[kind] = json_object();
    (void)json_object_set_new(conflicts->names[kind], key, json_null());
}

static void append_conflict_names(struct buffer *message, json_t *names)
{
    const size_t begin = message->length;
    size_t shown = 0;

    for (void *next = json_object_iter(names); next && message->length - begin < KIND_BYTES;
         next = json_object_iter_next(names, next))
        (void)buffer_printf(message, "%s%.300s", shown++ ? ", " : "", json_object_iter_key(next));
    if (shown < json_object_size(names))
        (void)buffer_printf(message, " and %zu more", json_object_size(names) - shown);
}

static void describe_conflicts(const struct network_conflicts *conflicts, struct buffer *message)
{
    for (size_t kind = 0; kind < CONFLICT_KINDS; kind++) {
        if (!conflicts->names[kind])
            continue;
        (void)buffer_printf(message, "%s%s ", message->length ? ". " : "", kinds[kind].text);
        append_conflict_names(message, conflicts->names[kind]);
        if (kind == CONFLICT_ADDRESS && conflicts->addresses)
            (void)buffer_printf(message, ". It has %.500s", conflicts->addresses);
        if (kinds[kind].cure)
            (void)buffer_printf(message, ". %s", kinds[kind].cure);
    }
}

int network_conflicts_check(const struct network_conflicts *conflicts, struct error *error)
{
    CLEANUP(buffer_done) struct buffer message = BUFFER_INIT(MESSAGE_BYTES);
    json_t *const *names = conflicts->names;

    describe_conflicts(conflicts, &message);
    if (names[CONFLICT_SOCKET_FILE])
        return error_set(error, "socket-taken", EADDRINUSE, "%s", message.data);
    if (names[CONFLICT_TCP_PORT] || names[CONFLICT_UDP_PORT] || names[CONFLICT_ABSTRACT])
        return error_set(error, "address-taken", EADDRINUSE, "%s", message.data);
    if (names[CONFLICT_ADDRESS])
        return error_set(error, "address-missing", EADDRNOTAVAIL, "%s", message.data);
    if (names[CONFLICT_PEER])
        return error_set(error, "socket-peer-missing", ECONNREFUSED, "%s", message.data);
    return 0;
}

void network_conflicts_done(struct network_conflicts *conflicts)
{
    for (size_t kind = 0; kind < CONFLICT_KINDS; kind++)
        json_decref(conflicts->names[kind]);
    *conflicts = (struct network_conflicts){0};
}
