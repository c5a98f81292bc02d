/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The functions of the CUDA driver that the stand-in has, as cuda.h of CUDA 13 declares them for a
 * 64-bit program, in plain types: CUresult, CUdevice and enumerations are int, CUdeviceptr and
 * CUmemGenericAllocationHandle are uint64_t, other handles are void *. Programs that run on the
 * stand-in and on the real driver alike use these declarations, too.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "host/gpu/driver/driver-abi.h"

enum {
    CU_INVALID_IMAGE = 200,      /* CUDA_ERROR_INVALID_IMAGE */
    CU_COMPILER_NOT_FOUND = 221, /* CUDA_ERROR_JIT_COMPILER_NOT_FOUND */
    CU_FILE_NOT_FOUND = 301,     /* CUDA_ERROR_FILE_NOT_FOUND */
    CU_ILLEGAL_ADDRESS = 700,    /* CUDA_ERROR_ILLEGAL_ADDRESS */
    CU_PEER_ACCESS_ALREADY_ENABLED = 704,
    CU_PEER_ACCESS_NOT_ENABLED = 705,
    CU_HOST_MEMORY_ALREADY_REGISTERED = 712,
    CU_HOST_MEMORY_NOT_REGISTERED = 713,
    CU_CAPTURE_UNSUPPORTED = 900, /* CUDA_ERROR_STREAM_CAPTURE_… */
    CU_CAPTURE_INVALIDATED = 901,
    CU_CAPTURE_WRONG_THREAD = 908,

    CU_LOCATION_DEVICE = 1,    /* CU_MEM_LOCATION_TYPE_DEVICE */
    CU_LOCATION_HOST_NUMA = 3, /* CU_MEM_LOCATION_TYPE_HOST_NUMA */
    CU_ALLOCATION_PINNED = 1,  /* CU_MEM_ALLOCATION_TYPE_PINNED */
    CU_HANDLE_POSIX_FD = 1,    /* CU_MEM_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR */
    CU_ACCESS_NONE = 0,        /* CU_MEM_ACCESS_FLAGS_PROT_… */
    CU_ACCESS_READ = 1,
    CU_ACCESS_READ_WRITE = 3,

    CU_CONTEXT_BLOCKING_SYNC = 4, /* CU_CTX_SCHED_BLOCKING_SYNC */
    CU_CONTEXT_SYNC_MEMOPS = 0x80,
    CU_CONTEXT_FLAGS = 0xff,

    CU_STREAM_FLAG_NON_BLOCKING = 1,
    CU_EVENT_FLAG_BLOCKING_SYNC = 1,
    CU_CAPTURE_RELAXED = 2, /* CU_STREAM_CAPTURE_MODE_… */
    CU_EVENT_FLAG_DISABLE_TIMING = 2,
};

#define CU_STREAM_OF_DEVICE ((void *)1) /* CU_STREAM_LEGACY; NULL is the same */
#define CU_STREAM_OF_THREAD ((void *)2) /* CU_STREAM_PER_THREAD */

/* CUmemLocation */
struct cu_location {
    int type;
    int id;
};

/* CUmemAllocationProp */
struct cu_allocation_properties {
    int type;
    int requested_handle_types;
    struct cu_location location;
    void *win32_handle_meta_data;
    unsigned char compression_type;
    unsigned char gpu_direct_rdma_capable;
    unsigned short usage;
    unsigned char reserved[4];
};

/* CUmemAccessDesc */
struct cu_access {
    struct cu_location location;
    int flags;
};

/* CUmemPoolProps */
struct cu_pool_properties {
    int type;
    int handle_types;
    struct cu_location location;
    void *win32_security_attributes;
    size_t maximum_size;
    unsigned char reserved[56];
};

/* CUmemPool_attribute; the first three are int, the others uint64_t */
enum {
    CU_POOL_FOLLOW_EVENTS = 1,
    CU_POOL_OPPORTUNISTIC,
    CU_POOL_INTERNAL_DEPENDENCIES,
    CU_POOL_THRESHOLD,
    CU_POOL_RESERVED,
    CU_POOL_RESERVED_HIGH,
    CU_POOL_USED,
    CU_POOL_USED_HIGH,
};

/* CUmulticastObjectProp */
struct cu_multicast_properties {
    unsigned device_count;
    size_t size;
    unsigned long long handle_types, flags;
};

/* CUipcMemHandle */
struct cu_ipc_memory {
    char reserved[64];
};

_Static_assert(sizeof(struct cu_allocation_properties) == 32, "CUmemAllocationProp");
_Static_assert(sizeof(struct cu_access) == 12, "CUmemAccessDesc");

/* CUpointer_attribute */
enum {
    CU_ATTRIBUTE_CONTEXT = 1,
    CU_ATTRIBUTE_MEMORY_TYPE = 2, /* 1: host, 2: device */
    CU_ATTRIBUTE_DEVICE_POINTER = 3,
    CU_ATTRIBUTE_HOST_POINTER = 4,
    CU_ATTRIBUTE_SYNC_MEMOPS = 6,
    CU_ATTRIBUTE_BUFFER_ID = 7,
    CU_ATTRIBUTE_IS_MANAGED = 8,
    CU_ATTRIBUTE_DEVICE_ORDINAL = 9,
    CU_ATTRIBUTE_IS_LEGACY_IPC_CAPABLE = 10,
    CU_ATTRIBUTE_RANGE_START = 11,
    CU_ATTRIBUTE_RANGE_SIZE = 12,
    CU_ATTRIBUTE_MAPPED = 13,
    CU_ATTRIBUTE_ALLOWED_HANDLE_TYPES = 14,
    CU_ATTRIBUTE_ACCESS_FLAGS = 16,
    CU_ATTRIBUTE_POOL = 17,
    CU_ATTRIBUTE_MAPPING_SIZE = 18,
    CU_ATTRIBUTE_MAPPING_BASE = 19,
};

/* The driver and its devices */
stasis_cu_init cuInit;
stasis_cu_driver_get_version cuDriverGetVersion;
stasis_cu_get_error_string cuGetErrorString;
stasis_cu_get_error_name cuGetErrorName;
int cuGetProcAddress(const char *symbol, void **function, int cuda_version, uint64_t flags);
stasis_cu_get_proc_address cuGetProcAddress_v2;
stasis_cu_device_get_count cuDeviceGetCount;
stasis_cu_device_get cuDeviceGet;
stasis_cu_device_get_name cuDeviceGetName;
stasis_cu_device_get_uuid cuDeviceGetUuid;
stasis_cu_device_get_uuid cuDeviceGetUuid_v2;
stasis_cu_device_total_mem cuDeviceTotalMem_v2;
int cuDeviceGetPCIBusId(char *text, int length, int device);
int cuDeviceGetAttribute(int *value, int attribute, int device);

/* Contexts */
int cuDevicePrimaryCtxRetain(void **context, int device);
int cuDevicePrimaryCtxRelease(int device);
int cuDevicePrimaryCtxRelease_v2(int device);
int cuDevicePrimaryCtxReset(int device);
int cuDevicePrimaryCtxReset_v2(int device);
int cuDevicePrimaryCtxGetState(int device, unsigned *flags, int *active);
int cuCtxCreate_v2(void **context, unsigned flags, int device);
int cuCtxCreate_v4(void **context, void *parameters, unsigned flags, int device);
int cuCtxDestroy_v2(void *context);
int cuCtxSetCurrent(void *context);
int cuCtxGetCurrent(void **context);
int cuCtxPushCurrent_v2(void *context);
int cuCtxPopCurrent_v2(void **context);
int cuCtxGetDevice(int *device);
int cuCtxGetFlags(unsigned *flags);
int cuCtxSetFlags(unsigned flags);
int cuCtxSynchronize(void);
int cuCtxSynchronize_v2(void *context);
int cuDeviceCanAccessPeer(int *possible, int device, int peer);
int cuCtxEnablePeerAccess(void *peer_context, unsigned flags);
int cuCtxDisablePeerAccess(void *peer_context);

/* Device memory */
int cuMemAlloc_v2(uint64_t *pointer, size_t length);
int cuMemAllocPitch_v2(uint64_t *pointer, size_t *pitch, size_t width, size_t height,
                       unsigned element_size);
int cuMemFree_v2(uint64_t pointer);
int cuMemAllocAsync(uint64_t *pointer, size_t length, void *stream);
int cuMemFreeAsync(uint64_t pointer, void *stream);
int cuMemGetInfo_v2(size_t *available, size_t *total);
int cuMemGetAddressRange_v2(uint64_t *base, size_t *length, uint64_t pointer);
int cuPointerGetAttribute(void *value, int attribute, uint64_t pointer);
int cuPointerGetAttributes(unsigned count, int *attributes, void **values, uint64_t pointer);
int cuPointerSetAttribute(const void *value, int attribute, uint64_t pointer);
int cuIpcGetMemHandle(struct cu_ipc_memory *handle, uint64_t pointer);
int cuIpcOpenMemHandle_v2(uint64_t *pointer, struct cu_ipc_memory handle, unsigned flags);
int cuIpcCloseMemHandle(uint64_t pointer);

/* Pools */
int cuDeviceGetDefaultMemPool(void **pool, int device);
int cuDeviceGetMemPool(void **pool, int device);
int cuDeviceSetMemPool(int device, void *pool);
int cuMemPoolCreate(void **pool, const struct cu_pool_properties *properties);
int cuMemPoolDestroy(void *pool);
int cuMemPoolTrimTo(void *pool, size_t keep);
int cuMemPoolGetAttribute(void *pool, int attribute, void *value);
int cuMemPoolSetAttribute(void *pool, int attribute, void *value);
int cuMemPoolGetAccess(int *flags, void *pool, struct cu_location *location);
int cuMemPoolSetAccess(void *pool, const struct cu_access *access, size_t count);
int cuMemAllocFromPoolAsync(uint64_t *pointer, size_t length, void *pool, void *stream);

/* Virtual memory management */
int cuMemGetAllocationGranularity(size_t *granularity,
                                  const struct cu_allocation_properties *properties, int option);
int cuMemAddressReserve(uint64_t *pointer, size_t length, size_t alignment, uint64_t address,
                        unsigned long long flags);
int cuMemAddressFree(uint64_t pointer, size_t length);
int cuMemCreate(uint64_t *handle, size_t length, const struct cu_allocation_properties *properties,
                unsigned long long flags);
int cuMemRelease(uint64_t handle);
int cuMemMap(uint64_t pointer, size_t length, size_t offset, uint64_t handle,
             unsigned long long flags);
int cuMemUnmap(uint64_t pointer, size_t length);
int cuMemSetAccess(uint64_t pointer, size_t length, const struct cu_access *access, size_t count);
int cuMemGetAccess(unsigned long long *flags, const struct cu_location *location, uint64_t pointer);
int cuMemExportToShareableHandle(void *shareable, uint64_t handle, int type,
                                 unsigned long long flags);
int cuMemImportFromShareableHandle(uint64_t *handle, void *shareable, int type);
int cuMemRetainAllocationHandle(uint64_t *handle, void *pointer);
int cuMemGetAllocationPropertiesFromHandle(struct cu_allocation_properties *properties,
                                           uint64_t handle);

/* Multicast objects */
int cuMulticastGetGranularity(size_t *granularity, const struct cu_multicast_properties *properties,
                              int option);
int cuMulticastCreate(uint64_t *handle, const struct cu_multicast_properties *properties);
int cuMulticastAddDevice(uint64_t handle, int device);
int cuMulticastBindMem(uint64_t handle, size_t offset, uint64_t memory, size_t memory_offset,
                       size_t length, unsigned long long flags);
int cuMulticastBindMem_v2(uint64_t handle, int device, size_t offset, uint64_t memory,
                          size_t memory_offset, size_t length, unsigned long long flags);
int cuMulticastBindAddr(uint64_t handle, size_t offset, uint64_t pointer, size_t length,
                        unsigned long long flags);
int cuMulticastUnbind(uint64_t handle, int device, size_t offset, size_t length);

/* Host memory */
int cuMemHostAlloc(void **pointer, size_t length, unsigned flags);
int cuMemAllocHost_v2(void **pointer, size_t length);
int cuMemFreeHost(void *pointer);
int cuMemHostRegister_v2(void *pointer, size_t length, unsigned flags);
int cuMemHostUnregister(void *pointer);
int cuMemHostGetDevicePointer_v2(uint64_t *device_pointer, void *pointer, unsigned flags);

/* Copies */
int cuMemcpy(uint64_t to, uint64_t from, size_t length);
int cuMemcpyAsync(uint64_t to, uint64_t from, size_t length, void *stream);
int cuMemcpyPeer(uint64_t to, void *to_context, uint64_t from, void *from_context, size_t length);
int cuMemcpyPeerAsync(uint64_t to, void *to_context, uint64_t from, void *from_context,
                      size_t length, void *stream);
int cuMemcpyHtoD_v2(uint64_t to, const void *from, size_t length);
int cuMemcpyDtoH_v2(void *to, uint64_t from, size_t length);
int cuMemcpyDtoD_v2(uint64_t to, uint64_t from, size_t length);
int cuMemcpyHtoDAsync_v2(uint64_t to, const void *from, size_t length, void *stream);
int cuMemcpyDtoHAsync_v2(void *to, uint64_t from, size_t length, void *stream);
int cuMemcpyDtoDAsync_v2(uint64_t to, uint64_t from, size_t length, void *stream);
int cuMemsetD8_v2(uint64_t to, unsigned char value, size_t length);
int cuMemsetD32_v2(uint64_t to, unsigned value, size_t count);
int cuMemsetD8Async(uint64_t to, unsigned char value, size_t length, void *stream);
int cuMemsetD32Async(uint64_t to, unsigned value, size_t count, void *stream);

/* Streams and events */
int cuStreamCreate(void **stream, unsigned flags);
int cuStreamCreateWithPriority(void **stream, unsigned flags, int priority);
int cuStreamDestroy_v2(void *stream);
int cuStreamGetCtx(void *stream, void **context);
int cuStreamGetId(void *stream, unsigned long long *id);
int cuStreamSynchronize(void *stream);
int cuStreamQuery(void *stream);
int cuStreamWaitEvent(void *stream, void *event, unsigned flags);
int cuLaunchHostFunc(void *stream, void (*function)(void *), void *data);
int cuStreamBeginCapture_v2(void *stream, int mode);
int cuStreamBeginCaptureToGraph(void *stream, void *graph, void *const *dependencies,
                                const void *dependency_data, size_t dependency_count, int mode);
int cuStreamIsCapturing(void *stream, int *status);
int cuStreamEndCapture(void *stream, void **graph);
int cuGraphCreate(void **graph, unsigned flags);
int cuEventCreate(void **event, unsigned flags);
int cuEventDestroy_v2(void *event);
int cuEventRecord(void *event, void *stream);
int cuEventQuery(void *event);
int cuEventSynchronize(void *event);
int cuEventElapsedTime(float *milliseconds, void *from, void *to);
int cuEventElapsedTime_v2(float *milliseconds, void *from, void *to);

/* Kernels */
int cuModuleLoadData(void **module, const void *image);
int cuModuleLoadDataEx(void **module, const void *image, unsigned option_count, int *options,
                       void **values);
int cuModuleUnload(void *module);
int cuModuleGetFunction(void **function, void *module, const char *name);
int cuLaunchKernel(void *function, unsigned grid_x, unsigned grid_y, unsigned grid_z,
                   unsigned block_x, unsigned block_y, unsigned block_z, unsigned shared_memory,
                   void *stream, void **parameters, void **extra);
int cuOccupancyMaxPotentialBlockSize(int *minimum_grid, int *block, void *function,
                                     size_t (*memory_of_block)(int block), size_t shared_memory,
                                     int limit);

/* For programs in which each thread has a default stream of its own */
int cuMemcpy_ptds(uint64_t to, uint64_t from, size_t length);
int cuMemcpyAsync_ptsz(uint64_t to, uint64_t from, size_t length, void *stream);
int cuMemcpyPeer_ptds(uint64_t to, void *to_context, uint64_t from, void *from_context,
                      size_t length);
int cuMemcpyPeerAsync_ptsz(uint64_t to, void *to_context, uint64_t from, void *from_context,
                           size_t length, void *stream);
int cuMemcpyHtoD_v2_ptds(uint64_t to, const void *from, size_t length);
int cuMemcpyDtoH_v2_ptds(void *to, uint64_t from, size_t length);
int cuMemcpyDtoD_v2_ptds(uint64_t to, uint64_t from, size_t length);
int cuMemsetD8_v2_ptds(uint64_t to, unsigned char value, size_t length);
int cuMemsetD32_v2_ptds(uint64_t to, unsigned value, size_t count);
int cuMemcpyHtoDAsync_v2_ptsz(uint64_t to, const void *from, size_t length, void *stream);
int cuMemcpyDtoHAsync_v2_ptsz(void *to, uint64_t from, size_t length, void *stream);
int cuMemcpyDtoDAsync_v2_ptsz(uint64_t to, uint64_t from, size_t length, void *stream);
int cuMemsetD8Async_ptsz(uint64_t to, unsigned char value, size_t length, void *stream);
int cuMemsetD32Async_ptsz(uint64_t to, unsigned value, size_t count, void *stream);
int cuMemAllocAsync_ptsz(uint64_t *pointer, size_t length, void *stream);
int cuMemAllocFromPoolAsync_ptsz(uint64_t *pointer, size_t length, void *pool, void *stream);
int cuMemFreeAsync_ptsz(uint64_t pointer, void *stream);
int cuStreamSynchronize_ptsz(void *stream);
int cuStreamQuery_ptsz(void *stream);
int cuStreamWaitEvent_ptsz(void *stream, void *event, unsigned flags);
int cuStreamBeginCapture_v2_ptsz(void *stream, int mode);
int cuStreamBeginCaptureToGraph_ptsz(void *stream, void *graph, void *const *dependencies,
                                     const void *dependency_data, size_t dependency_count,
                                     int mode);
int cuStreamIsCapturing_ptsz(void *stream, int *status);
int cuStreamEndCapture_ptsz(void *stream, void **graph);
int cuEventRecord_ptsz(void *event, void *stream);
int cuLaunchHostFunc_ptsz(void *stream, void (*function)(void *), void *data);
int cuLaunchKernel_ptsz(void *function, unsigned grid_x, unsigned grid_y, unsigned grid_z,
                        unsigned block_x, unsigned block_y, unsigned block_z,
                        unsigned shared_memory, void *stream, void **parameters, void **extra);

/* Checkpoints, of this or another process */
stasis_cu_checkpoint_process_get_restore_thread_id cuCheckpointProcessGetRestoreThreadId;
stasis_cu_checkpoint_process_get_state cuCheckpointProcessGetState;
stasis_cu_checkpoint_process_lock cuCheckpointProcessLock;
stasis_cu_checkpoint_process_checkpoint cuCheckpointProcessCheckpoint;
stasis_cu_checkpoint_process_restore cuCheckpointProcessRestore;
stasis_cu_checkpoint_process_unlock cuCheckpointProcessUnlock;
stasis_cu_checkpoint_operation_complete cuCheckpointOperationComplete;
