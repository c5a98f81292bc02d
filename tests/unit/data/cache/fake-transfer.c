/* SPDX-License-Identifier: Apache-2.0 */
#include "fake-transfer.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"

enum { PIECE_MAXIMUM = 40000 };

struct pending_request {
    struct transfer_request *request;
    uint64_t done;
};

struct transfer_channel {
    struct transfer *transfer;
    struct pending_request *pending;
    size_t count, capacity;
    unsigned seed;
    bool cancelled;
};

struct transfer *fake_transfer_new(void)
{
    return helper_memory(sizeof(struct transfer));
}

void fake_transfer_free(struct transfer *transfer)
{
    helper_memory_free(transfer, sizeof *transfer);
}

struct object fake_transfer_add(struct transfer *transfer, const void *data, size_t length)
{
    struct fake_object *added = &transfer->objects[transfer->count++];

    if (transfer->count > FAKE_OBJECTS)
        abort();
    added->object = (struct object){sha256_of(data, length), length};
    added->data = data;
    return added->object;
}

struct fake_object *fake_transfer_find(struct transfer *transfer, const struct object *object)
{
    for (size_t i = 0; i < transfer->count; i++) {
        if (sha256_equal(&transfer->objects[i].object.digest, &object->digest))
            return &transfer->objects[i];
    }
    abort();
}

void fake_transfer_forget(struct transfer *transfer)
{
    transfer->counters.received = transfer->counters.requests = transfer->counters.cached = 0;
    transfer->channels = 0;
    for (size_t i = 0; i < transfer->count; i++)
        transfer->objects[i].sent = 0;
}

struct transfer_counters *transfer_counters(const struct transfer *transfer)
{
    return (struct transfer_counters *)(uintptr_t)&transfer->counters;
}

bool transfer_has_one_origin(const struct transfer *transfer)
{
    return transfer->one_origin;
}

/* So few that each load with several reads saturates it. */
unsigned transfer_width(const struct transfer *transfer)
{
    (void)transfer;
    return 1;
}

int transfer_channel_new(struct transfer *transfer, struct transfer_channel **ret_channel,
                         struct error *error)
{
    (void)error;
    *ret_channel = allocate(sizeof **ret_channel);
    **ret_channel = (struct transfer_channel){.transfer = transfer, .seed = transfer->channels++};
    return 0;
}

void transfer_channel_free(struct transfer_channel *channel)
{
    if (channel->count > 0)
        abort();
    free(channel->pending);
    free(channel);
}

void transfer_submit(struct transfer_channel *channel, struct transfer_request *request)
{
    if (request->length == 0 || request->offset + request->length > request->object.bytes ||
        (channel->count == channel->capacity &&
         ARRAY_GROW(channel->pending, channel->capacity++) < 0))
        abort();
    channel->pending[channel->count++] = (struct pending_request){request, 0};
    channel->transfer->counters.requests++;
}

void transfer_cancel(struct transfer_channel *channel)
{
    channel->cancelled = true;
}

/* Returns true when the request is complete. */
static bool answer_with_piece(struct transfer_channel *channel, struct pending_request *pending)
{
    struct transfer *transfer = channel->transfer;
    struct transfer_request *request = pending->request;
    struct fake_object *object = fake_transfer_find(transfer, &request->object);
    const size_t wanted = (size_t)rand_r(&channel->seed) % PIECE_MAXIMUM + 1;
    const size_t length = MIN(wanted, request->length - pending->done);
    unsigned char piece[PIECE_MAXIMUM];

    if (channel->cancelled)
        request->result = -ECANCELED;
    else if (transfer->failure)
        request->result = error_set(&request->error, transfer->failure, 0, "The fake has failed");
    else if (!object->data)
        request->result = error_set(&request->error, "store-not-found", ENOENT, "No such object");
    if (request->result < 0)
        return true;
    memcpy(piece, object->data + request->offset + pending->done, length);
    piece[0] ^= transfer->bad_mirror && !request->fresh;
    transfer->counters.received += length;
    object->sent += length;
    request->receive(request, pending->done, piece, length);
    pending->done += length;
    return pending->done == request->length;
}

struct transfer_request *transfer_complete(struct transfer_channel *channel, int timeout_msec)
{
    if (channel->transfer->silent && !channel->cancelled) {
        clock_sleep_msec(timeout_msec != 0);
        return NULL;
    }
    do {
        struct pending_request *pending =
            &channel->pending[(size_t)rand_r(&channel->seed) % channel->count];
        struct transfer_request *request = pending->request;

        if (answer_with_piece(channel, pending)) {
            *pending = channel->pending[--channel->count];
            return request;
        }
    } while (timeout_msec != 0);
    return NULL;
}
