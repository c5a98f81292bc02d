/* SPDX-License-Identifier: Apache-2.0 */
#include "gpumem/fill.h"

#include <errno.h>
#include <stdlib.h>

#include "basic/interrupt.h"
#include "basic/text.h"

enum {
    BUFFER = 2 << 20, /* size of the extents of device memory in a snapshot */
    BUFFERS = 2,      /* for each thread; four were slower on an H200 */
    SLICE_EXTENTS = 16,
};

struct filling_thread {
    struct device_fill *fill;
    stasis_cu_stream streams[VAULT_GPUS];
    stasis_cu_event events[VAULT_GPUS][BUFFERS];
    struct pinned pinned;
    size_t used[BUFFERS]; /* for each buffer, the GPU that copies from it, plus 1; 0: none */
    size_t next;
};

static int thread_open(struct device_fill *fill, struct filling_thread *thread, struct error *error)
{
    const struct driver_functions *cuda = &fill->gpus->functions;
    int r = pinned_make(fill->gpus, (size_t)BUFFERS * BUFFER, &thread->pinned, error);

    if (r < 0)
        return r;
    thread->fill = fill;
    for (size_t gpu = 0; gpu < fill->gpus->count; gpu++) {
        stasis_cu_result result = cuda->ctx_set_current(fill->gpus->list[gpu].context);

        if (result == STASIS_CU_SUCCESS)
            result = cuda->stream_create(&thread->streams[gpu], STASIS_CU_STREAM_NON_BLOCKING);
        for (size_t i = 0; result == STASIS_CU_SUCCESS && i < BUFFERS; i++)
            result =
                cuda->event_create(&thread->events[gpu][i],
                                   STASIS_CU_EVENT_BLOCKING_SYNC | STASIS_CU_EVENT_DISABLE_TIMING);
        if (result != STASIS_CU_SUCCESS)
            return gpus_failed(fill->gpus, "cuStreamCreate", result, error);
    }
    return 0;
}

/* Waits for the copies. Streams and events are released when the process ends. */
static int thread_finish(struct filling_thread *thread, int result, struct error *error)
{
    const struct gpus *gpus = thread->fill ? thread->fill->gpus : NULL;

    for (size_t gpu = 0; gpus && gpu < gpus->count; gpu++) {
        stasis_cu_result done = gpus->functions.stream_synchronize(thread->streams[gpu]);

        if (done != STASIS_CU_SUCCESS && result == 0)
            result = gpus_failed(gpus, "cuStreamSynchronize", done, error);
    }
    if (gpus)
        pinned_done(gpus, &thread->pinned);
    return result;
}

static int copy_extent(struct filling_thread *thread, const struct extent *extent,
                       const struct device_location *location, struct error *error)
{
    const struct device_fill *fill = thread->fill;
    const struct driver_functions *cuda = &fill->gpus->functions;
    size_t slot = thread->next, gpu = location->gpu;
    char *buffer = thread->pinned.memory + slot * BUFFER;
    stasis_cu_result result = cuda->ctx_set_current(fill->gpus->list[gpu].context);
    int r;

    if (result == STASIS_CU_SUCCESS && extent->form == EXTENT_ZERO)
        result = cuda->set_bytes(location->pointer, 0, extent->length, thread->streams[gpu]);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(fill->gpus, "cuMemsetD8Async", result, error);
    if (extent->form == EXTENT_ZERO)
        return 0;
    /* The GPU may still read what this buffer had before. */
    if (thread->used[slot])
        result = cuda->event_synchronize(thread->events[thread->used[slot] - 1][slot]);
    r = result == STASIS_CU_SUCCESS ? bulk_read_extent(fill->bulk, extent, buffer, error)
                                    : gpus_failed(fill->gpus, "cuEventSynchronize", result, error);
    if (r < 0)
        return r;
    result = cuda->copy_to_device(location->pointer, buffer, extent->length, thread->streams[gpu]);
    if (result == STASIS_CU_SUCCESS)
        result = cuda->event_record(thread->events[gpu][slot], thread->streams[gpu]);
    thread->used[slot] = gpu + 1;
    thread->next = (slot + 1) % BUFFERS;
    return result == STASIS_CU_SUCCESS
               ? 0
               : gpus_failed(fill->gpus, "cuMemcpyHtoDAsync", result, error);
}

int device_fill_misplaced(const struct extent *extent, struct error *error)
{
    CLEANUP(free_ptr) char *name = extent_describe(extent);

    (void)error_set(error, "snapshot-extents", 0, "No process has %s", name);
    return -EBADMSG;
}

static int fill_extent(struct filling_thread *thread, const struct extent *extent,
                       const atomic_bool *stop, struct error *error)
{
    struct device_fill *fill = thread->fill;
    struct device_location location;
    int r;

    if (extent->kind != EXTENT_DEVICE)
        return 0;
    r = fill->find(fill->context, extent, stop, &location, error);
    if (r <= 0)
        return r;
    if (extent->form != EXTENT_ZERO && extent->length > BUFFER)
        return device_fill_misplaced(extent, error);
    r = copy_extent(thread, extent, &location, error);
    (void)atomic_fetch_add(&fill->done, extent->length);
    return r;
}

static size_t count_parts(const struct device_fill *fill)
{
    return fill->gpus->count > 0 ? fill->gpus->count : 1;
}

/* Takes the next extents from the thread's part, or from another one when that is done. */
static bool take_slice(struct device_fill *fill, size_t *part, uint64_t *ret_first,
                       uint64_t *ret_count)
{
    uint64_t total = bulk_index(fill->bulk)->count;
    size_t parts = count_parts(fill);

    for (size_t i = 0; i < parts; i++, *part = (*part + 1) % parts) {
        uint64_t end = total * (*part + 1) / parts;

        *ret_first = total * *part / parts + atomic_fetch_add(&fill->next[*part], SLICE_EXTENTS);
        *ret_count = *ret_first < end ? end - *ret_first : 0;
        if (*ret_count > SLICE_EXTENTS)
            *ret_count = SLICE_EXTENTS;
        if (*ret_count > 0)
            return true;
    }
    return false;
}

static int fill_slices(struct filling_thread *thread, const atomic_bool *stop, bool reports,
                       struct error *error)
{
    struct device_fill *fill = thread->fill;
    const struct extent_index *index = bulk_index(fill->bulk);
    struct extent_cursor cursor;
    struct extent extent;
    size_t part = atomic_fetch_add(&fill->threads, 1) % count_parts(fill);
    uint64_t first, count;
    int r = 0;

    while (r == 0 && !atomic_load(stop) && take_slice(fill, &part, &first, &count)) {
        extent_cursor_slice(index, first, count, &cursor);
        while ((r = extent_cursor_next(&cursor, &extent, error)) > 0) {
            r = fill_extent(thread, &extent, stop, error);
            if (r < 0)
                break;
        }
        if (r == 0 && reports) {
            progress_update(fill->progress, atomic_load(&fill->done), fill->total);
            r = interrupt_check(error);
        }
    }
    return r;
}

int device_fill_thread(struct device_fill *fill, const atomic_bool *stop, bool reports,
                       struct error *error)
{
    CLEANUP(free_ptr) struct filling_thread *thread = allocate(sizeof *thread);
    int r = thread_open(fill, thread, error);

    if (r == 0)
        r = fill_slices(thread, stop, reports, error);
    return thread_finish(thread, r, error);
}
