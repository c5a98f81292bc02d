/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cuGetProcAddress: a function by its plain name and the version of the interface that the caller
 * was written for. A table of its own, because a preloaded library may answer dlsym itself.
 */
#include <stdlib.h>
#include <string.h>

#include "cuda-api.h"
#include "fake-cuda.h"
#include "machine-code.h"

struct entry {
    int since; /* CUDA version; of several forms the newest one that the caller can know */
    const char *name;
    void (*function)(void);
    void (*per_thread)(void); /* NULL: the same */
};

#define SINCE(version, name, function) version, #name, (void (*)(void))(function), NULL
#define BOTH(version, name, function, suffix) \
    version, #name, (void (*)(void))(function), (void (*)(void))(function##suffix)

static const struct entry entries[] = {
    {SINCE(2000, cuInit, cuInit)},
    {SINCE(2020, cuDriverGetVersion, cuDriverGetVersion)},
    {SINCE(6000, cuGetErrorString, cuGetErrorString)},
    {SINCE(6000, cuGetErrorName, cuGetErrorName)},
    {SINCE(11030, cuGetProcAddress, cuGetProcAddress)},
    {SINCE(12000, cuGetProcAddress, cuGetProcAddress_v2)},
    {SINCE(2000, cuDeviceGetCount, cuDeviceGetCount)},
    {SINCE(2000, cuDeviceGet, cuDeviceGet)},
    {SINCE(2000, cuDeviceGetName, cuDeviceGetName)},
    {SINCE(9020, cuDeviceGetUuid, cuDeviceGetUuid)},
    {SINCE(11040, cuDeviceGetUuid, cuDeviceGetUuid_v2)},
    {SINCE(3020, cuDeviceTotalMem, cuDeviceTotalMem_v2)},
    {SINCE(4010, cuDeviceGetPCIBusId, cuDeviceGetPCIBusId)},
    {SINCE(2000, cuDeviceGetAttribute, cuDeviceGetAttribute)},
    {SINCE(7000, cuDevicePrimaryCtxRetain, cuDevicePrimaryCtxRetain)},
    {SINCE(7000, cuDevicePrimaryCtxRelease, cuDevicePrimaryCtxRelease)},
    {SINCE(11000, cuDevicePrimaryCtxRelease, cuDevicePrimaryCtxRelease_v2)},
    {SINCE(7000, cuDevicePrimaryCtxReset, cuDevicePrimaryCtxReset)},
    {SINCE(11000, cuDevicePrimaryCtxReset, cuDevicePrimaryCtxReset_v2)},
    {SINCE(7000, cuDevicePrimaryCtxGetState, cuDevicePrimaryCtxGetState)},
    {SINCE(3020, cuCtxCreate, cuCtxCreate_v2)},
    {SINCE(13000, cuCtxCreate, cuCtxCreate_v4)},
    {SINCE(4000, cuCtxDestroy, cuCtxDestroy_v2)},
    {SINCE(4000, cuCtxSetCurrent, cuCtxSetCurrent)},
    {SINCE(4000, cuCtxGetCurrent, cuCtxGetCurrent)},
    {SINCE(4000, cuCtxPushCurrent, cuCtxPushCurrent_v2)},
    {SINCE(4000, cuCtxPopCurrent, cuCtxPopCurrent_v2)},
    {SINCE(2000, cuCtxGetDevice, cuCtxGetDevice)},
    {SINCE(7000, cuCtxGetFlags, cuCtxGetFlags)},
    {SINCE(12010, cuCtxSetFlags, cuCtxSetFlags)},
    {SINCE(2000, cuCtxSynchronize, cuCtxSynchronize)},
    {SINCE(4000, cuDeviceCanAccessPeer, cuDeviceCanAccessPeer)},
    {SINCE(4000, cuCtxEnablePeerAccess, cuCtxEnablePeerAccess)},
    {SINCE(4000, cuCtxDisablePeerAccess, cuCtxDisablePeerAccess)},
    {SINCE(3020, cuMemAlloc, cuMemAlloc_v2)},
    {SINCE(3020, cuMemAllocPitch, cuMemAllocPitch_v2)},
    {SINCE(3020, cuMemFree, cuMemFree_v2)},
    {BOTH(11020, cuMemAllocAsync, cuMemAllocAsync, _ptsz)},
    {BOTH(11020, cuMemFreeAsync, cuMemFreeAsync, _ptsz)},
    {BOTH(11020, cuMemAllocFromPoolAsync, cuMemAllocFromPoolAsync, _ptsz)},
    {SINCE(11020, cuDeviceGetDefaultMemPool, cuDeviceGetDefaultMemPool)},
    {SINCE(11020, cuDeviceGetMemPool, cuDeviceGetMemPool)},
    {SINCE(11020, cuDeviceSetMemPool, cuDeviceSetMemPool)},
    {SINCE(11020, cuMemPoolCreate, cuMemPoolCreate)},
    {SINCE(11020, cuMemPoolDestroy, cuMemPoolDestroy)},
    {SINCE(11020, cuMemPoolTrimTo, cuMemPoolTrimTo)},
    {SINCE(11020, cuMemPoolGetAttribute, cuMemPoolGetAttribute)},
    {SINCE(11020, cuMemPoolSetAttribute, cuMemPoolSetAttribute)},
    {SINCE(11020, cuMemPoolGetAccess, cuMemPoolGetAccess)},
    {SINCE(11020, cuMemPoolSetAccess, cuMemPoolSetAccess)},
    {SINCE(3020, cuMemGetInfo, cuMemGetInfo_v2)},
    {SINCE(3020, cuMemGetAddressRange, cuMemGetAddressRange_v2)},
    {SINCE(4000, cuPointerGetAttribute, cuPointerGetAttribute)},
    {SINCE(7000, cuPointerGetAttributes, cuPointerGetAttributes)},
    {SINCE(6000, cuPointerSetAttribute, cuPointerSetAttribute)},
    {SINCE(4010, cuIpcGetMemHandle, cuIpcGetMemHandle)},
    {SINCE(11000, cuIpcOpenMemHandle, cuIpcOpenMemHandle_v2)},
    {SINCE(4010, cuIpcCloseMemHandle, cuIpcCloseMemHandle)},
    {SINCE(10020, cuMemGetAllocationGranularity, cuMemGetAllocationGranularity)},
    {SINCE(10020, cuMemAddressReserve, cuMemAddressReserve)},
    {SINCE(10020, cuMemAddressFree, cuMemAddressFree)},
    {SINCE(10020, cuMemCreate, cuMemCreate)},
    {SINCE(10020, cuMemRelease, cuMemRelease)},
    {SINCE(10020, cuMemMap, cuMemMap)},
    {SINCE(10020, cuMemUnmap, cuMemUnmap)},
    {SINCE(10020, cuMemSetAccess, cuMemSetAccess)},
    {SINCE(10020, cuMemGetAccess, cuMemGetAccess)},
    {SINCE(10020, cuMemExportToShareableHandle, cuMemExportToShareableHandle)},
    {SINCE(10020, cuMemImportFromShareableHandle, cuMemImportFromShareableHandle)},
    {SINCE(11000, cuMemRetainAllocationHandle, cuMemRetainAllocationHandle)},
    {SINCE(10020, cuMemGetAllocationPropertiesFromHandle, cuMemGetAllocationPropertiesFromHandle)},
    {SINCE(12010, cuMulticastGetGranularity, cuMulticastGetGranularity)},
    {SINCE(12010, cuMulticastCreate, cuMulticastCreate)},
    {SINCE(12010, cuMulticastAddDevice, cuMulticastAddDevice)},
    {SINCE(12010, cuMulticastBindMem, cuMulticastBindMem)},
    {SINCE(13010, cuMulticastBindMem, cuMulticastBindMem_v2)},
    {SINCE(12010, cuMulticastBindAddr, cuMulticastBindAddr)},
    {SINCE(12010, cuMulticastUnbind, cuMulticastUnbind)},
    {SINCE(2020, cuMemHostAlloc, cuMemHostAlloc)},
    {SINCE(3020, cuMemAllocHost, cuMemAllocHost_v2)},
    {SINCE(2000, cuMemFreeHost, cuMemFreeHost)},
    {SINCE(6050, cuMemHostRegister, cuMemHostRegister_v2)},
    {SINCE(4000, cuMemHostUnregister, cuMemHostUnregister)},
    {SINCE(3020, cuMemHostGetDevicePointer, cuMemHostGetDevicePointer_v2)},
    {BOTH(4000, cuMemcpy, cuMemcpy, _ptds)},
    {BOTH(4000, cuMemcpyAsync, cuMemcpyAsync, _ptsz)},
    {BOTH(4000, cuMemcpyPeer, cuMemcpyPeer, _ptds)},
    {BOTH(4000, cuMemcpyPeerAsync, cuMemcpyPeerAsync, _ptsz)},
    {BOTH(3020, cuMemcpyHtoD, cuMemcpyHtoD_v2, _ptds)},
    {BOTH(3020, cuMemcpyDtoH, cuMemcpyDtoH_v2, _ptds)},
    {BOTH(3020, cuMemcpyDtoD, cuMemcpyDtoD_v2, _ptds)},
    {BOTH(3020, cuMemcpyHtoDAsync, cuMemcpyHtoDAsync_v2, _ptsz)},
    {BOTH(3020, cuMemcpyDtoHAsync, cuMemcpyDtoHAsync_v2, _ptsz)},
    {BOTH(3020, cuMemcpyDtoDAsync, cuMemcpyDtoDAsync_v2, _ptsz)},
    {BOTH(3020, cuMemsetD8, cuMemsetD8_v2, _ptds)},
    {BOTH(3020, cuMemsetD32, cuMemsetD32_v2, _ptds)},
    {BOTH(3020, cuMemsetD8Async, cuMemsetD8Async, _ptsz)},
    {BOTH(3020, cuMemsetD32Async, cuMemsetD32Async, _ptsz)},
    {SINCE(2000, cuStreamCreate, cuStreamCreate)},
    {SINCE(5050, cuStreamCreateWithPriority, cuStreamCreateWithPriority)},
    {SINCE(4000, cuStreamDestroy, cuStreamDestroy_v2)},
    {SINCE(9020, cuStreamGetCtx, cuStreamGetCtx)},
    {SINCE(12000, cuStreamGetId, cuStreamGetId)},
    {BOTH(2000, cuStreamSynchronize, cuStreamSynchronize, _ptsz)},
    {BOTH(2000, cuStreamQuery, cuStreamQuery, _ptsz)},
    {BOTH(3020, cuStreamWaitEvent, cuStreamWaitEvent, _ptsz)},
    {BOTH(10000, cuLaunchHostFunc, cuLaunchHostFunc, _ptsz)},
    {BOTH(10010, cuStreamBeginCapture, cuStreamBeginCapture_v2, _ptsz)},
    {BOTH(12030, cuStreamBeginCaptureToGraph, cuStreamBeginCaptureToGraph, _ptsz)},
    {BOTH(10000, cuStreamIsCapturing, cuStreamIsCapturing, _ptsz)},
    {BOTH(10000, cuStreamEndCapture, cuStreamEndCapture, _ptsz)},
    {SINCE(10000, cuGraphCreate, cuGraphCreate)},
    {SINCE(2000, cuEventCreate, cuEventCreate)},
    {SINCE(4000, cuEventDestroy, cuEventDestroy_v2)},
    {BOTH(2000, cuEventRecord, cuEventRecord, _ptsz)},
    {SINCE(2000, cuEventQuery, cuEventQuery)},
    {SINCE(2000, cuEventSynchronize, cuEventSynchronize)},
    {SINCE(2000, cuEventElapsedTime, cuEventElapsedTime)},
    {SINCE(12080, cuEventElapsedTime, cuEventElapsedTime_v2)},
    {SINCE(2000, cuModuleLoadData, cuModuleLoadData)},
    {SINCE(2010, cuModuleLoadDataEx, cuModuleLoadDataEx)},
    {SINCE(2000, cuModuleUnload, cuModuleUnload)},
    {SINCE(2000, cuModuleGetFunction, cuModuleGetFunction)},
    {BOTH(4000, cuLaunchKernel, cuLaunchKernel, _ptsz)},
    {SINCE(6050, cuOccupancyMaxPotentialBlockSize, cuOccupancyMaxPotentialBlockSize)},
    {SINCE(2000, cuModuleLoad, cuModuleLoad)},
    {SINCE(12000, cuLibraryLoadFromFile, cuLibraryLoadFromFile)},
    {SINCE(12000, cuLibraryLoadData, cuLibraryLoadData)},
    {SINCE(12000, cuLibraryGetKernel, cuLibraryGetKernel)},
    {SINCE(12000, cuLibraryUnload, cuLibraryUnload)},
    {SINCE(12000, cuKernelGetFunction, cuKernelGetFunction)},
    {SINCE(12000, cuKernelSetAttribute, cuKernelSetAttribute)},
    {SINCE(11060, cuLaunchKernelEx, cuLaunchKernelEx)},
    {SINCE(2020, cuFuncGetAttribute, cuFuncGetAttribute)},
    {SINCE(9000, cuFuncSetAttribute, cuFuncSetAttribute)},
    {SINCE(11070, cuOccupancyMaxActiveClusters, cuOccupancyMaxActiveClusters)},
    {SINCE(12000, cuTensorMapEncodeIm2col, cuTensorMapEncodeIm2col)},
    {SINCE(12000, cuTensorMapEncodeTiled, cuTensorMapEncodeTiled)},
#if FAKE_CUDA_VERSION >= 12080
    {SINCE(12080, cuCheckpointProcessGetRestoreThreadId, cuCheckpointProcessGetRestoreThreadId)},
    {SINCE(12080, cuCheckpointProcessGetState, cuCheckpointProcessGetState)},
    {SINCE(12080, cuCheckpointProcessLock, cuCheckpointProcessLock)},
    {SINCE(12080, cuCheckpointProcessCheckpoint, cuCheckpointProcessCheckpoint)},
    {SINCE(12080, cuCheckpointProcessRestore, cuCheckpointProcessRestore)},
    {SINCE(12080, cuCheckpointProcessUnlock, cuCheckpointProcessUnlock)},
    {SINCE(13040, cuCheckpointOperationComplete, cuCheckpointOperationComplete)},
#endif
};

/* CUdriverProcAddressQueryResult */
enum { FOUND, NOT_FOUND, VERSION_NOT_SUFFICIENT };

enum { PER_THREAD_DEFAULT_STREAM = 2 };

static int free_by_stub(uint64_t pointer)
{
    return cuMemFree_v2(pointer);
}

/* That there is no such function is no error: `function` becomes NULL, and `status` says why. */
int cuGetProcAddress_v2(const char *symbol, void **function, int cuda_version, uint64_t flags,
                        int *status)
{
    const struct entry *found = NULL;
    int version, outcome = NOT_FOUND;

    (void)cuDriverGetVersion(&version);
    if (!symbol || !function || cuda_version > version)
        return STASIS_CU_ERROR_INVALID_VALUE;
    for (size_t i = 0; i < sizeof entries / sizeof entries[0]; i++) {
        if (strcmp(entries[i].name, symbol) != 0)
            continue;
        if (entries[i].since <= cuda_version)
            found = &entries[i];
        outcome = found ? FOUND : VERSION_NOT_SUFFICIENT;
    }
    *function = NULL;
    if (found && (flags & PER_THREAD_DEFAULT_STREAM) && found->per_thread)
        memcpy(function, &found->per_thread, sizeof *function);
    else if (found)
        memcpy(function, &found->function, sizeof *function);
    /* No real driver is known that returns another address than the dynamic linker. */
    if (*function == (void *)(uintptr_t)cuMemFree_v2 && getenv("FAKE_CUDA_STUBS"))
        *function = (void *)(uintptr_t)free_by_stub;
    if (status)
        *status = outcome;
    return STASIS_CU_SUCCESS;
}

/* The form of CUDA 11, which had no other way to tell. */
int cuGetProcAddress(const char *symbol, void **function, int cuda_version, uint64_t flags)
{
    int status, result = cuGetProcAddress_v2(symbol, function, cuda_version, flags, &status);

    return result == STASIS_CU_SUCCESS && status != FOUND ? STASIS_CU_ERROR_NOT_FOUND : result;
}
