/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/group/connections.h"

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/criu/sockets/image.h"

static int add_connection_end(int images, const struct saved_socket *socket, json_t *ends,
                              struct error *error)
{
    CLEANUP(free_ptr) char *local = network_endpoint_text(&socket->local);
    CLEANUP(free_ptr) char *remote = network_endpoint_text(&socket->remote);
    CLEANUP(free_ptr) char *address = network_address_text(&socket->remote.address);
    CLEANUP(free_ptr) char *key = text_format("%s %s", local, remote), *image = NULL;
    uint32_t inode = saved_inet(socket)->inode;
    Criu__TcpStream *stream;
    const char *received;
    int r = saved_stream_read(images, inode, &stream, &image, &received, error);

    if (r < 0)
        return r == -ENOENT ? 0 : r; /* with --tcp close, CRIU saves no stream */
    /* "peer" is the key of the other end. CRIU's send sequence is that of the end of the send
     * queue, which has all unacknowledged bytes, the unsent ones last. */
    r = json_object_set_new(ends, key,
                            json_build("{ss++ sI ss sI sI sI}", "peer", remote, " ", local, "inode",
                                       (json_int_t)inode, "address", address, "acknowledged",
                                       (json_int_t)(stream->send_sequence - stream->send_length),
                                       "sent",
                                       (json_int_t)(stream->send_sequence - stream->unsent_length),
                                       "received", (json_int_t)stream->receive_sequence));
    criu__tcp_stream__free_unpacked(stream, NULL);
    return r < 0 ? error_set(error, "out-of-memory", ENOMEM, "Can't list the connections") : 0;
}

int group_connections_list(int images, json_t **ret_ends, size_t *ret_count, struct error *error)
{
    CLEANUP(saved_sockets_done) struct saved_sockets saved = SAVED_SOCKETS_INIT;
    json_auto_t *ends = json_object();
    size_t count = 0;
    int r = saved_sockets_read(images, &saved, error);

    for (size_t i = 0; r == 0 && i < saved.count; i++) {
        const struct saved_socket *socket = &saved.sockets[i];

        count += socket->role == ROLE_FOREIGN;
        if (socket->role == ROLE_FOREIGN && saved_inet(socket)->state == SAVED_ESTABLISHED)
            r = add_connection_end(images, socket, ends, error);
    }
    if (r < 0)
        return r;
    *ret_ends = json_incref(ends);
    *ret_count = count;
    return 0;
}

static uint32_t read_sequence(const json_t *end, const char *name)
{
    return (uint32_t)json_integer_value(json_object_get(end, name));
}

/* The kernels still send queued data while the programs are frozen, and the two ends are not saved
 * at the same moment. Data that arrived in between could be missing in both snapshots. Sequence
 * numbers wrap around (RFC 9293, 3.4). */
static bool stream_is_complete(const json_t *sender, const json_t *receiver)
{
    uint32_t first = read_sequence(sender, "acknowledged");

    return read_sequence(receiver, "received") - first <= read_sequence(sender, "sent") - first;
}

int group_connections_match(const json_t *lists, unsigned rank, json_t **ret_connections,
                            struct error *error)
{
    json_auto_t *connections = json_array();
    const char *key;
    json_t *end;

    json_object_foreach(json_array_get(lists, rank), key, end)
    {
        for (size_t member = 0; member < json_array_size(lists); member++) {
            const json_t *peer =
                json_object_get(json_array_get(lists, member), json_member_text(end, "peer"));

            if (!peer)
                continue;
            if (!stream_is_complete(end, peer) || !stream_is_complete(peer, end))
                return error_set(
                    error, "group-connection", 0,
                    "The connection to member %zu (%.100s) moved data while it was saved", member,
                    key);
            (void)json_array_append_new(
                connections,
                json_build("{sO? sO? si}", "inode", json_object_get(end, "inode"), "address",
                           json_object_get(end, "address"), "member", (int)member));
            break;
        }
    }
    *ret_connections = json_incref(connections);
    return 0;
}
