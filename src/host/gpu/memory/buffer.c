/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/buffer.h"

#include <errno.h>

#include "base/basic/text.h"
#include "host/gpu/driver/gpu.h"
#include "host/gpu/memory/zeros.h"

/* Stays free beside the buffer, for the streams and page tables of the copy. */
enum { HEADROOM = 100 << 20 };

static int report_no_room(const struct gpu *gpu, uint64_t size, struct error *error)
{
    CLEANUP(free_ptr) char *bytes = text_bytes(size);
    char uuid[CUDA_UUID_TEXT_SIZE];

    cuda_uuid_format(&gpu->uuid, uuid);
    return error_set(error, "gpu-buffer-room", 0, "%s has no room for a buffer of %s", uuid, bytes);
}

int device_buffer_add(struct device_buffer *buffer, size_t gpu, uint64_t size, struct error *error)
{
    const struct gpus *gpus = buffer->gpus;
    stasis_cu_pointer headroom;
    stasis_cu_result result;

    if (size == 0)
        return 0;
    size = ((size - 1) / ZEROS_PIECE + 1) * ZEROS_PIECE;
    result = gpus->functions.ctx_set_current(gpus->list[gpu].context);
    if (result == STASIS_CU_SUCCESS)
        result = gpus->functions.mem_alloc(&buffer->pointers[gpu], size);
    if (result == STASIS_CU_SUCCESS)
        result = gpus->functions.mem_alloc(&headroom, HEADROOM);
    if (result == STASIS_CU_SUCCESS)
        result = gpus->functions.mem_free(headroom);
    if (result == STASIS_CU_ERROR_OUT_OF_MEMORY)
        return report_no_room(&gpus->list[gpu], size, error);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuMemAlloc", result, error);
    buffer->sizes[gpu] = size;
    return 0;
}

/* Starts to copy the last data of an object, with one call for each run of pieces. `room`: the
 * bytes at the beginning of the buffer that are still free. */
static stasis_cu_result move_object_data(const struct device_buffer *buffer,
                                         struct device_piece *object, uint64_t size, uint64_t *room)
{
    size_t first = size / ZEROS_PIECE;
    stasis_cu_result result = STASIS_CU_SUCCESS;

    object->moved = allocate((first + 1) * sizeof *object->moved);
    while (result == STASIS_CU_SUCCESS && first > 0 && *room > 0) {
        size_t end = first;

        while (first > 0 && *room > 0 && device_piece_has_data(object, first - 1)) {
            *room -= ZEROS_PIECE;
            object->moved[--first] = buffer->pointers[object->gpu] + *room;
        }
        if (first == end)
            first--;
        else
            result = buffer->gpus->functions.copy_on_device_async(
                object->moved[first], object->pointer + first * ZEROS_PIECE,
                (end - first) * ZEROS_PIECE, NULL);
    }
    return result;
}

int device_buffer_fill(const struct device_buffer *buffer, struct device_piece *objects,
                       const uint64_t *sizes, size_t count, struct error *error)
{
    const struct gpus *gpus = buffer->gpus;
    stasis_cu_result result = STASIS_CU_SUCCESS;

    /* From the end, because the threads of the copy job reach these objects last. */
    for (size_t gpu = 0; result == STASIS_CU_SUCCESS && gpu < gpus->count; gpu++) {
        uint64_t room = buffer->sizes[gpu];

        if (room == 0)
            continue;
        result = gpus->functions.ctx_set_current(gpus->list[gpu].context);
        for (size_t i = count; result == STASIS_CU_SUCCESS && room > 0 && i-- > 0;) {
            if (objects[i].gpu == gpu)
                result = move_object_data(buffer, &objects[i], sizes[i], &room);
        }
        if (result == STASIS_CU_SUCCESS)
            result = gpus->functions.stream_synchronize(NULL);
    }
    return result == STASIS_CU_SUCCESS ? 0 : gpus_failed(gpus, "cuMemcpyDtoDAsync", result, error);
}
