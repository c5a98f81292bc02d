/* SPDX-License-Identifier: Apache-2.0 */
/* Functions that real drivers have only from CUDA 12.8 to 13.3 on, or that few programs know. Tests
 * look them up by name. They are made of the others, and keep to the same rules. */
#include "process.h"

/* CUmemcpyAttributes */
struct copy_attributes {
    int source_access_order; /* 1 to 3 */
    struct cu_location source_hint, destination_hint;
    unsigned flags;
};

typedef int copy_with_attributes(uint64_t to, uint64_t from, size_t length,
                                 const struct copy_attributes *attributes, void *stream);
typedef int copy_batch_v1(const uint64_t *to, const uint64_t *from, const size_t *lengths,
                          size_t count, const struct copy_attributes *attributes,
                          const size_t *firsts, size_t attribute_count, size_t *failed,
                          void *stream);
typedef int copy_batch(const uint64_t *to, const uint64_t *from, const size_t *lengths,
                       size_t count, const struct copy_attributes *attributes, const size_t *firsts,
                       size_t attribute_count, void *stream);

copy_with_attributes cuMemcpyWithAttributesAsync;
copy_batch_v1 cuMemcpyBatchAsync;
copy_batch cuMemcpyBatchAsync_v2;
int cuStreamBeginCapture(void *stream);
int cuStreamBeginRecaptureToGraph(void *stream, int mode, void *graph, void *callback, void *data);
int cuStreamBeginCaptureToCig(void *stream, void *parameters);
int cuStreamEndCaptureToCig(void *stream);
int cuLogicalEndpointCreate(uint32_t endpoint, const void *properties);
int cuLogicalEndpointDestroy(uint32_t endpoint);
int cuLogicalEndpointBindMem(uint32_t endpoint, int device, uint64_t offset, uint64_t memory,
                             uint64_t memory_offset, uint64_t length, unsigned long long flags);

int cuMemcpyWithAttributesAsync(uint64_t to, uint64_t from, size_t length,
                                const struct copy_attributes *attributes, void *stream)
{
    return !stream || !attributes || attributes->source_access_order == 0
               ? STASIS_CU_ERROR_INVALID_VALUE
               : cuMemcpyAsync(to, from, length, stream);
}

int cuMemcpyBatchAsync(const uint64_t *to, const uint64_t *from, const size_t *lengths,
                       size_t count, const struct copy_attributes *attributes, const size_t *firsts,
                       size_t attribute_count, size_t *failed, void *stream)
{
    if (attribute_count == 0 || attribute_count > count || firsts[0] != 0)
        return STASIS_CU_ERROR_INVALID_VALUE;
    for (size_t i = 0, k = 0; i < count; i++) {
        int result;

        k += k + 1 < attribute_count && firsts[k + 1] == i;
        result = cuMemcpyWithAttributesAsync(to[i], from[i], lengths[i], &attributes[k], stream);
        if (result != STASIS_CU_SUCCESS && failed)
            *failed = i;
        if (result != STASIS_CU_SUCCESS)
            return result;
    }
    return STASIS_CU_SUCCESS;
}

int cuMemcpyBatchAsync_v2(const uint64_t *to, const uint64_t *from, const size_t *lengths,
                          size_t count, const struct copy_attributes *attributes,
                          const size_t *firsts, size_t attribute_count, void *stream)
{
    return cuMemcpyBatchAsync(to, from, lengths, count, attributes, firsts, attribute_count, NULL,
                              stream);
}

int cuStreamBeginCapture(void *stream)
{
    return cuStreamBeginCapture_v2(stream, 0);
}

int cuStreamBeginRecaptureToGraph(void *stream, int mode, void *graph, void *callback, void *data)
{
    (void)callback;
    (void)data;
    return cuStreamBeginCaptureToGraph(stream, graph, NULL, NULL, 0, mode);
}

int cuStreamBeginCaptureToCig(void *stream, void *parameters)
{
    (void)parameters;
    return cuStreamBeginCapture_v2(stream, CU_CAPTURE_RELAXED);
}

int cuStreamEndCaptureToCig(void *stream)
{
    void *graph;

    return cuStreamEndCapture(stream, &graph);
}

/* An endpoint is nothing but its number here. */
int cuLogicalEndpointCreate(uint32_t endpoint, const void *properties)
{
    (void)endpoint;
    return properties ? STASIS_CU_SUCCESS : STASIS_CU_ERROR_INVALID_VALUE;
}

int cuLogicalEndpointDestroy(uint32_t endpoint)
{
    (void)endpoint;
    return STASIS_CU_SUCCESS;
}

int cuLogicalEndpointBindMem(uint32_t endpoint, int device, uint64_t offset, uint64_t memory,
                             uint64_t memory_offset, uint64_t length, unsigned long long flags)
{
    const struct fake_memory *bound;
    bool fits;

    (void)endpoint;
    (void)offset;
    fake_memory_lock(false);
    bound = fake_memory_of(memory);
    fits = bound && fake_memory_is_on(bound, device) && memory_offset + length <= bound->length;
    fake_memory_unlock();
    return fits && flags == 0 ? STASIS_CU_SUCCESS : STASIS_CU_ERROR_INVALID_VALUE;
}
