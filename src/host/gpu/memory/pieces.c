/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/pieces.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/text.h"
#include "host/gpu/memory/zeros.h"

enum { PENDING_MAXIMUM = 64 }; /* all buffers of a job, because one thread may have them all */

/* Copies of one GPU finish in the order in which they were started. Those of several GPUs are
 * waited for in that order, too. */
struct device_reader {
    struct device_pieces *pieces;
    stasis_cu_stream streams[VAULT_GPUS];
    stasis_cu_event events[VAULT_GPUS][PENDING_MAXIMUM]; /* created when needed */
    struct copy_request *pending[PENDING_MAXIMUM];       /* a ring */
    size_t first, count;
};

bool device_piece_has_data(const struct device_piece *piece, size_t number)
{
    return !piece->marks || piece->marks[number];
}

static bool is_moved(const struct device_piece *piece, size_t number)
{
    return piece->moved && piece->moved[number];
}

void device_pieces_notify(struct device_pieces *pieces, const uint64_t *sizes, size_t count,
                          void (*all_read)(void *context), void *context)
{
    uint64_t unread = 0;

    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < sizes[i] / ZEROS_PIECE; k++) {
            if (device_piece_has_data(&pieces->list[i], k) && !is_moved(&pieces->list[i], k))
                unread += ZEROS_PIECE;
        }
    }
    pieces->all_read = all_read;
    pieces->context = context;
    atomic_store(&pieces->unread, unread);
    if (unread == 0)
        all_read(context);
}

static stasis_cu_pointer find_request_data(const struct device_piece *piece,
                                           const struct copy_request *request)
{
    size_t number = request->offset / ZEROS_PIECE;

    return is_moved(piece, number) ? piece->moved[number] + request->offset % ZEROS_PIECE
                                   : piece->pointer + request->offset;
}

static void count_read_request(struct device_pieces *pieces, const struct copy_request *request)
{
    if (pieces->all_read &&
        !is_moved(&pieces->list[request->object], request->offset / ZEROS_PIECE) &&
        atomic_fetch_sub(&pieces->unread, request->length) == request->length)
        pieces->all_read(pieces->context);
}

static int open_reader(void *endpoint, unsigned thread, void **ret_context, struct error *error)
{
    struct device_pieces *pieces = endpoint;
    const struct driver_functions *cuda = &pieces->gpus->functions;
    struct device_reader *reader = allocate(sizeof *reader);
    stasis_cu_result result = STASIS_CU_SUCCESS;

    (void)thread;
    reader->pieces = pieces;
    for (size_t gpu = 0; result == STASIS_CU_SUCCESS && gpu < pieces->gpus->count; gpu++) {
        result = cuda->ctx_set_current(pieces->gpus->list[gpu].context);
        if (result == STASIS_CU_SUCCESS)
            result = cuda->stream_create(&reader->streams[gpu], STASIS_CU_STREAM_NON_BLOCKING);
    }
    if (result == STASIS_CU_SUCCESS) {
        *ret_context = reader;
        return 0;
    }
    free(reader);
    return gpus_failed(pieces->gpus, "cuStreamCreate", result, error);
}

/* Streams and events are released when the process ends. */
static void close_reader(void *context)
{
    free(context);
}

static int fail_request(const struct device_reader *reader, struct copy_request *request,
                        const char *function, stasis_cu_result result)
{
    return gpus_failed(reader->pieces->gpus, function, result, &request->error);
}

static int read_device(void *context, struct copy_request *request)
{
    struct device_reader *reader = context;
    const struct driver_functions *cuda = &reader->pieces->gpus->functions;
    const struct device_piece *piece = &reader->pieces->list[request->object];
    size_t slot = (reader->first + reader->count) % PENDING_MAXIMUM;
    stasis_cu_event *event = &reader->events[piece->gpu][slot];
    stasis_cu_result result = cuda->ctx_set_current(reader->pieces->gpus->list[piece->gpu].context);

    if (result == STASIS_CU_SUCCESS)
        result = cuda->copy_to_host(request->buffer, find_request_data(piece, request),
                                    request->length, reader->streams[piece->gpu]);
    /* The event shows when the copy is complete. BLOCKING_SYNC: a thread that waits for it sleeps,
     * and leaves the processor to the threads that write files. */
    if (result == STASIS_CU_SUCCESS && !*event)
        result = cuda->event_create(event,
                                    STASIS_CU_EVENT_BLOCKING_SYNC | STASIS_CU_EVENT_DISABLE_TIMING);
    if (result == STASIS_CU_SUCCESS)
        result = cuda->event_record(*event, reader->streams[piece->gpu]);
    if (result != STASIS_CU_SUCCESS)
        return fail_request(reader, request, "cuMemcpyDtoHAsync", result);
    reader->pending[slot] = request;
    reader->count++;
    return COPY_PENDING;
}

static int complete_read(void *context, struct copy_request **ret_request, bool wait)
{
    struct device_reader *reader = context;
    const struct driver_functions *cuda = &reader->pieces->gpus->functions;
    struct copy_request *request = reader->pending[reader->first];
    stasis_cu_event event;
    stasis_cu_result result;

    if (reader->count == 0)
        return -EAGAIN;
    event = reader->events[reader->pieces->list[request->object].gpu][reader->first];
    result = wait ? cuda->event_synchronize(event) : cuda->event_query(event);
    if (result == STASIS_CU_ERROR_NOT_READY)
        return -EAGAIN;
    request->result = result == STASIS_CU_SUCCESS
                          ? 0
                          : fail_request(reader, request, "cuEventSynchronize", result);
    if (request->result == 0)
        count_read_request(reader->pieces, request);
    reader->first = (reader->first + 1) % PENDING_MAXIMUM;
    reader->count--;
    *ret_request = request;
    return 0;
}

static uint64_t known_zeros(void *context, void *cursor, size_t index, uint64_t offset,
                            uint64_t length)
{
    const struct device_reader *reader = context;
    const struct device_piece *piece = &reader->pieces->list[index];
    uint64_t zeros = 0;

    (void)cursor;
    while (zeros < length && !device_piece_has_data(piece, (offset + zeros) / ZEROS_PIECE))
        zeros += ZEROS_PIECE;
    return zeros < length ? zeros : length;
}

static char *name_object(void *context, const struct copy_request *request)
{
    const struct device_reader *reader = context;
    const struct device_piece *piece = &reader->pieces->list[request->object];

    return text_format("device memory of process %d", (int)piece->owner);
}

struct extent device_pieces_identify(void *context, size_t object)
{
    const struct device_pieces *pieces = context;
    const struct device_piece *piece = &pieces->list[object];

    return (struct extent){
        .kind = EXTENT_DEVICE, .owner = (uint64_t)piece->owner, .start = piece->start};
}

struct copy_endpoint device_pieces_source(struct device_pieces *pieces)
{
    static const struct copy_endpoint_ops ops = {.open = open_reader,
                                                 .close = close_reader,
                                                 .submit = read_device,
                                                 .complete = complete_read,
                                                 .zeros = known_zeros,
                                                 .name = name_object};

    return (struct copy_endpoint){.ops = &ops, .context = pieces};
}
