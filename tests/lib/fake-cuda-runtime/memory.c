/* SPDX-License-Identifier: Apache-2.0 */
/* Allocations, copies and fills. */
#include "runtime.h"

#include <stdint.h>
#include <string.h>

enum { RESULT_BYTES_MAX = 64 << 10 };

static CUdeviceptr address_of(const void *pointer)
{
    return (uintptr_t)pointer;
}

static enum cudaMemoryType memory_type_of(const void *pointer)
{
    unsigned type = cudaMemoryTypeUnregistered;

    (void)DRIVER(cuPointerGetAttribute, &type, CU_POINTER_ATTRIBUTE_MEMORY_TYPE,
                 address_of(pointer));
    return type;
}

cudaError_t cudaPointerGetAttributes(struct cudaPointerAttributes *attributes, const void *pointer)
{
    cudaError_t error = error_keep(context_enter());
    enum cudaMemoryType type = memory_type_of(pointer);

    *attributes = (struct cudaPointerAttributes){
        .type = type,
        .devicePointer = type == cudaMemoryTypeUnregistered ? NULL : (void *)pointer,
        .hostPointer = type == cudaMemoryTypeDevice ? NULL : (void *)pointer};
    return error ?: cudaGetDevice(&attributes->device);
}

cudaError_t cudaMemGetInfo(size_t *available, size_t *total)
{
    return IN_CONTEXT(cuMemGetInfo, available, total);
}

cudaError_t cudaMalloc(void **pointer, size_t length)
{
    *pointer = NULL;
    return length > 0 ? IN_CONTEXT(cuMemAlloc, (CUdeviceptr *)pointer, length) : cudaSuccess;
}

cudaError_t cudaFree(void *pointer)
{
    return IN_CONTEXT(cuMemFree, address_of(pointer));
}

cudaError_t cudaHostAlloc(void **pointer, size_t length, unsigned flags)
{
    *pointer = NULL;
    return length > 0 ? IN_CONTEXT(cuMemHostAlloc, pointer, length, flags) : cudaSuccess;
}

cudaError_t cudaMallocHost(void **pointer, size_t length)
{
    return cudaHostAlloc(pointer, length, cudaHostAllocDefault);
}

cudaError_t cudaFreeHost(void *pointer)
{
    return pointer ? IN_CONTEXT(cuMemFreeHost, pointer) : cudaSuccess;
}

cudaError_t cudaHostRegister(void *pointer, size_t length, unsigned flags)
{
    return IN_CONTEXT(cuMemHostRegister, pointer, length, flags);
}

cudaError_t cudaHostUnregister(void *pointer)
{
    return IN_CONTEXT(cuMemHostUnregister, pointer);
}

cudaError_t cudaHostGetDevicePointer(void **device_pointer, void *pointer, unsigned flags)
{
    return IN_CONTEXT(cuMemHostGetDevicePointer, (CUdeviceptr *)device_pointer, pointer, flags);
}

cudaError_t cudaIpcGetMemHandle(cudaIpcMemHandle_t *handle, void *pointer)
{
    return IN_CONTEXT(cuIpcGetMemHandle, (CUipcMemHandle *)handle, address_of(pointer));
}

cudaError_t cudaIpcOpenMemHandle(void **pointer, cudaIpcMemHandle_t handle, unsigned flags)
{
    CUipcMemHandle same;

    memcpy(&same, &handle, sizeof same);
    return IN_CONTEXT(cuIpcOpenMemHandle, (CUdeviceptr *)pointer, same, flags);
}

cudaError_t cudaIpcCloseMemHandle(void *pointer)
{
    return IN_CONTEXT(cuIpcCloseMemHandle, address_of(pointer));
}

/* Engines fetch the results of their kernels, such as token ids, into pinned memory. No kernel has
 * written them, and what lay there before would be no token. So they become zeros. */
cudaError_t cudaMemcpyAsync(void *to, const void *from, size_t length, enum cudaMemcpyKind kind,
                            cudaStream_t stream)
{
    cudaError_t error = IN_CONTEXT(cuMemcpyAsync, address_of(to), address_of(from), length, stream)
                            ?: IN_CONTEXT(cuStreamSynchronize, stream);

    if (!error && length <= RESULT_BYTES_MAX && memory_type_of(to) == cudaMemoryTypeHost &&
        memory_type_of(from) == cudaMemoryTypeDevice)
        memset(to, 0, length);
    return error;
}

cudaError_t cudaMemcpy(void *to, const void *from, size_t length, enum cudaMemcpyKind kind)
{
    return IN_CONTEXT(cuMemcpy, address_of(to), address_of(from), length);
}

cudaError_t cudaMemcpy2DAsync(void *to, size_t to_pitch, const void *from, size_t from_pitch,
                              size_t width, size_t height, enum cudaMemcpyKind kind,
                              cudaStream_t stream)
{
    cudaError_t error = cudaSuccess;

    for (size_t row = 0; row < height && !error; row++)
        error = cudaMemcpyAsync((char *)to + row * to_pitch, (const char *)from + row * from_pitch,
                                width, kind, stream);
    return error;
}

cudaError_t cudaMemset(void *pointer, int value, size_t length)
{
    return IN_CONTEXT(cuMemsetD8, address_of(pointer), (unsigned char)value, length);
}

cudaError_t cudaMemsetAsync(void *pointer, int value, size_t length, cudaStream_t stream)
{
    return IN_CONTEXT(cuMemsetD8Async, address_of(pointer), (unsigned char)value, length, stream);
}
