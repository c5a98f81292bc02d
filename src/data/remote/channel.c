/* SPDX-License-Identifier: Apache-2.0 */
/* The client's end of a channel (data/remote/protocol.h). */
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "data/remote/process.h"

#define NO_ENTRY UINT32_MAX

/* A pending request. Its position is its id. */
struct entry {
    struct transfer_request *request; /* NULL: the entry is free */
    uint64_t received;
    bool sent;
    uint32_t next; /* among the free entries, or among those that have failed */
};

struct transfer_channel {
    struct transfer *transfer;
    int socket;
    void *ring;
    struct entry *entries;
    uint32_t entry_count, pending;
    uint32_t first_free, first_failed;
    uint32_t unreleased; /* pieces */
    int loss;            /* the negative errno with which the socket has failed */
    atomic_bool cancelled;
    struct channel_reply reply;
};

int transfer_channel_new(struct transfer *transfer, struct transfer_channel **ret_channel,
                         struct error *error)
{
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = allocate(sizeof *channel);
    CLEANUP(close_fd) int far = -1;
    CLEANUP(close_fd) int ring = -1;
    int r;

    channel->transfer = transfer;
    channel->socket = -1;
    channel->first_free = channel->first_failed = NO_ENTRY;
    r = ipc_pair(&channel->socket, &far);
    if (r == 0)
        r = ring = shared_memory_new("stasis-ring", RING_BYTES, PROT_READ, &channel->ring);
    if (r < 0)
        return error_set(error, "system", r, "Can't open a channel to the store %s", transfer->url);
    r = transfer_send(transfer->control, "", 1, (int[]){far, ring}, 2);
    if (r < 0)
        return transfer_explain_loss(transfer, r, error);
    *ret_channel = STEAL_PTR(channel);
    return 0;
}

void transfer_channel_free(struct transfer_channel *channel)
{
    if (!channel)
        return;
    /* Closing is not enough if a child has inherited the socket. */
    if (channel->socket >= 0)
        (void)shutdown(channel->socket, SHUT_RDWR);
    close_fd(&channel->socket);
    if (channel->ring)
        (void)munmap(channel->ring, RING_BYTES);
    free(channel->entries);
    free(channel);
}

void transfer_cancel(struct transfer_channel *channel)
{
    channel->cancelled = true;
    (void)shutdown(channel->socket, SHUT_RDWR);
}

int transfer_channel_fd(const struct transfer_channel *channel)
{
    return channel->socket;
}

static uint32_t entry_add(struct transfer_channel *channel, struct transfer_request *request)
{
    uint32_t id = channel->first_free;

    if (id != NO_ENTRY)
        channel->first_free = channel->entries[id].next;
    else if (ARRAY_GROW(channel->entries, channel->entry_count) == 0)
        id = channel->entry_count++;
    else
        abort(); /* like allocate() */
    channel->entries[id] = (struct entry){.request = request};
    channel->pending++;
    return id;
}

static struct transfer_request *entry_remove(struct transfer_channel *channel, uint32_t id)
{
    struct transfer_request *request = channel->entries[id].request;

    channel->entries[id] = (struct entry){.next = channel->first_free};
    channel->first_free = id;
    channel->pending--;
    return request;
}

/* Lets the next transfer_complete() return the request, which has its error already. */
static void entry_fail(struct transfer_channel *channel, uint32_t id, int result)
{
    struct entry *entry = &channel->entries[id];

    entry->request->result = result;
    entry->sent = false;
    entry->next = channel->first_failed;
    channel->first_failed = id;
}

static bool channel_is_closed(const struct transfer_channel *channel)
{
    return channel->cancelled || channel->loss < 0;
}

static int explain_closing(const struct transfer_channel *channel, struct error *error)
{
    if (channel->cancelled)
        return error_set(error, "interrupted", ECANCELED, "A request to the store %s was cancelled",
                         channel->transfer->url);
    return transfer_explain_loss(channel->transfer, channel->loss, error);
}

static void lose_child(struct transfer_channel *channel, int number)
{
    channel->loss = number;
    (void)shutdown(channel->socket, SHUT_RDWR);
}

static bool request_is_valid(const struct transfer_request *request)
{
    const char *tag = request->tag;
    uint64_t total = 0;

    if (request->segment_count > TRANSFER_SEGMENTS_MAXIMUM)
        return false;
    for (size_t i = 0; i < request->segment_count; i++) {
        if (__builtin_add_overflow(total, request->segments[i].length, &total))
            return false;
    }
    switch (request->verb) {
    case TRANSFER_OBJECT_GET:
        return request->length > 0 && request->length <= request->object.bytes &&
               request->offset <= request->object.bytes - request->length;
    case TRANSFER_OBJECT_PUT:
        return total == request->object.bytes;
    case TRANSFER_TAG_PUT:
        return tag && tag_is_valid(tag) && total <= ARTIFACT_BYTES_MAXIMUM;
    case TRANSFER_TAG_GET:
    case TRANSFER_TAG_DELETE:
        return tag && tag_is_valid(tag);
    case TRANSFER_TAG_LIST:
        return !tag || !*tag || tag_is_valid(tag);
    default:
        return true;
    }
}

/* Replaces each descriptor by its position in `fds`. Returns their number, or -EMFILE. */
static int describe_segments(const struct transfer_request *request,
                             struct channel_command *command, int *fds)
{
    int count = 0;

    for (size_t i = 0; i < request->segment_count; i++) {
        const struct transfer_segment *segment = &request->segments[i];
        int position = 0;

        while (position < count && fds[position] != segment->fd)
            position++;
        if (segment->fd >= 0 && position == count) {
            if (count == TRANSFER_FILES_MAXIMUM)
                return -EMFILE;
            fds[count++] = segment->fd;
        }
        command->segments[i].fd = segment->fd < 0 ? -1 : position;
        command->segments[i].offset = segment->offset;
        command->segments[i].length = segment->length;
    }
    return count;
}

static int send_request(const struct transfer_channel *channel, uint32_t id,
                        const struct transfer_request *request)
{
    size_t length =
        sizeof(struct channel_command) + request->segment_count * sizeof *request->segments;
    CLEANUP(free_ptr) struct channel_command *command = allocate(length);
    int fds[TRANSFER_FILES_MAXIMUM];
    int count = describe_segments(request, command, fds);

    if (count < 0)
        return count;
    command->kind = COMMAND_SUBMIT;
    command->id = id;
    command->verb = request->verb;
    command->object = request->object;
    command->offset = request->offset;
    command->length = request->length;
    command->fresh = request->fresh;
    command->exclusive = request->exclusive;
    (void)snprintf(command->tag, sizeof command->tag, "%s", request->tag ? request->tag : "");
    return transfer_send(channel->socket, command, length, fds, (size_t)count);
}

void transfer_submit(struct transfer_channel *channel, struct transfer_request *request)
{
    uint32_t id = entry_add(channel, request);
    int r = 0;

    request->result = 0;
    if (!channel_is_closed(channel))
        r = request_is_valid(request) ? send_request(channel, id, request) : -EINVAL;
    if (r == -EPIPE || r == -ECONNRESET || r == -ETIMEDOUT)
        lose_child(channel, r);

    if (channel_is_closed(channel))
        entry_fail(channel, id, explain_closing(channel, &request->error));
    else if (r < 0)
        entry_fail(channel, id,
                   error_set(&request->error, "system", r, "Can't make a request to the store %s",
                             channel->transfer->url));
    else
        channel->entries[id].sent = true;
}

static void receive_piece(struct transfer_channel *channel, const struct reply_head *head)
{
    struct transfer_request *request = channel->entries[head->id].request;
    struct channel_command release;
    int r;

    channel->entries[head->id].received += head->length;
    if (request->receive)
        request->receive(request, head->offset,
                         (const char *)channel->ring + (size_t)head->slot * SLOT_BYTES,
                         head->length);
    if (++channel->unreleased < RELEASE_BATCH)
        return;
    memset(&release, 0, sizeof release);
    release.kind = COMMAND_RELEASE;
    release.released = channel->unreleased;
    channel->unreleased = 0;
    r = transfer_send(channel->socket, &release, sizeof release, NULL, 0);
    if (r < 0)
        lose_child(channel, r);
}

/* Acts on the reply that has just arrived. Returns its request if that is complete. */
static struct transfer_request *apply_reply(struct transfer_channel *channel, size_t length)
{
    const struct channel_reply *reply = &channel->reply;
    const struct entry *entry = NULL;

    if (length >= sizeof reply->head && reply->head.id < channel->entry_count)
        entry = &channel->entries[reply->head.id];
    if (!entry || !entry->sent || !reply_is_valid(reply, length, entry->request, entry->received)) {
        lose_child(channel, -EBADMSG);
        return NULL;
    }
    if (reply->head.kind == REPLY_PIECE) {
        receive_piece(channel, &reply->head);
        return NULL;
    }
    entry->request->result = reply_result(reply, length, &entry->request->error);
    return entry_remove(channel, reply->head.id);
}

static struct transfer_request *take_failed(struct transfer_channel *channel)
{
    uint32_t id;

    if (channel->first_failed == NO_ENTRY && channel->pending > 0 && channel_is_closed(channel)) {
        for (id = channel->entry_count; id-- > 0;) {
            struct entry *entry = &channel->entries[id];

            if (entry->sent)
                entry_fail(channel, id, explain_closing(channel, &entry->request->error));
        }
    }
    id = channel->first_failed;
    if (id == NO_ENTRY)
        return NULL;
    channel->first_failed = channel->entries[id].next;
    return entry_remove(channel, id);
}

/* Returns the length of the reply, or 0 if none has arrived. Unlike ipc_receive(), this ends at a
 * signal. The kernel closes descriptors that come with the reply. */
static size_t await_reply(struct transfer_channel *channel, int timeout_msec)
{
    struct pollfd item = {.fd = channel->socket, .events = POLLIN};

    for (;;) {
        ssize_t n =
            recv(channel->socket, &channel->reply, sizeof channel->reply, MSG_DONTWAIT | MSG_TRUNC);

        if (n > 0 && (size_t)n <= sizeof channel->reply)
            return (size_t)n;
        if (n >= 0 || errno != EAGAIN) {
            lose_child(channel, n > 0 ? -EMSGSIZE : -EPIPE);
            return 0;
        }
        if (timeout_msec == 0 || poll(&item, 1, timeout_msec) <= 0)
            return 0;
    }
}

static int msec_left(uint64_t start_usec, int timeout_msec)
{
    uint64_t passed = (clock_now_usec() - start_usec) / 1000;

    if (timeout_msec < 0)
        return -1;
    return passed < (uint64_t)timeout_msec ? timeout_msec - (int)passed : 0;
}

struct transfer_request *transfer_complete(struct transfer_channel *channel, int timeout_msec)
{
    uint64_t start = clock_now_usec();
    unsigned overtime = 0;

    for (;;) {
        struct transfer_request *request = take_failed(channel);
        int left = msec_left(start, timeout_msec);
        size_t length;

        if (request)
            return request;
        if (channel->pending == 0 && (left < 0 || channel_is_closed(channel)))
            return NULL;
        /* After its time the call still takes what has arrived, but no endless stream. */
        if (left == 0 && overtime++ == RING_WINDOW)
            return NULL;
        length = await_reply(channel, left);
        if (length == 0 && !channel_is_closed(channel))
            return NULL;
        request = length > 0 ? apply_reply(channel, length) : NULL;
        if (request)
            return request;
    }
}
