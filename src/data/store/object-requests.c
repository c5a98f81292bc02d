/* SPDX-License-Identifier: Apache-2.0 */
/* The object store: sends many small requests at once, because each waits long for its answer. */
#include <errno.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "data/store/object.h"

enum { CHECK_MSEC = 100 };

int object_connect(struct object_store *store, struct error *error)
{
    if (!store->transfer) {
        int r = transfer_start(&store->location, &store->options, &store->transfer, error);

        if (r < 0)
            return r;
        store->store.counters = transfer_counters(store->transfer);
    }
    transfer_set_grace(store->transfer, store->store.wait_seconds);
    return 0;
}

unsigned object_limit_wait(struct object_store *store, unsigned seconds)
{
    unsigned former = store->store.wait_seconds;

    store->store.wait_seconds = seconds;
    if (store->transfer)
        transfer_set_grace(store->transfer, seconds);
    return former;
}

static void append_answer(struct transfer_request *base, uint64_t offset, const void *data,
                          size_t length)
{
    struct object_request *request = (struct object_request *)base;

    (void)offset;
    if (request->overflow == 0)
        request->overflow = buffer_append(&request->answer, data, length);
}

void object_batch_add(struct object_batch *batch, enum transfer_verb verb, const char *tag,
                      const struct object *object)
{
    struct object_request request = {
        .request = {.verb = verb, .tag = tag, .receive = append_answer},
        .answer = BUFFER_INIT(ARTIFACT_BYTES_MAXIMUM)};

    if (object)
        request.request.object = *object;
    if (object && verb == TRANSFER_OBJECT_GET)
        request.answer.maximum = request.request.length = object->bytes;
    if (ARRAY_GROW(batch->requests, batch->count) < 0)
        abort();
    batch->requests[batch->count++] = request;
}

static int check_wait(const struct object_store *store, uint64_t begun_usec, struct error *error)
{
    unsigned seconds = store->store.wait_seconds;

    if (seconds == 0)
        return interrupt_check(error);
    if (clock_seconds_since(begun_usec) < seconds)
        return 0;
    return error_set(error, "store-timeout", ETIMEDOUT, "'%s' did not answer within %u s",
                     store->store.name, seconds);
}

static int check_answer(const struct object_batch *batch, struct object_request *request,
                        struct error *error)
{
    struct transfer_request *base = &request->request;

    if (request->overflow < 0)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for an answer of the store");
    if (base->result == 0 || base->result == -ENOENT ||
        error_is(&base->error, "snapshot-damaged") ||
        (batch->takes_refusals && transfer_error_is_refusal(&base->error)))
        return 0;
    error_move(error, &base->error);
    return base->result;
}

int object_batch_run(struct object_store *store, struct object_batch *batch, struct error *error)
{
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = NULL;
    uint64_t begun = clock_now_usec();
    int r;

    if (batch->count == 0)
        return 0;
    r = object_connect(store, error);
    if (r == 0)
        r = transfer_channel_new(store->transfer, &channel, error);
    for (size_t i = 0; r == 0 && i < batch->count; i++)
        transfer_submit(channel, &batch->requests[i].request);
    for (size_t done = 0; r == 0 && done < batch->count;) {
        struct transfer_request *request = transfer_complete(channel, CHECK_MSEC);

        if (request) {
            done++;
            r = check_answer(batch, (struct object_request *)request, error);
        }
        if (r == 0 && done < batch->count)
            r = check_wait(store, begun, error);
    }
    return r;
}

void object_batch_done(struct object_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        error_done(&batch->requests[i].request.error);
        buffer_done(&batch->requests[i].answer);
    }
    free(batch->requests);
    *batch = OBJECT_BATCH_INIT;
}
