/* SPDX-License-Identifier: Apache-2.0 */
/* The driver, errors, devices and their contexts. */
#include "runtime.h"

#include <dlfcn.h>
#include <stdbool.h>

enum { DEVICES_MAX = 16 };

static _Thread_local int thread_device;
static _Thread_local cudaError_t last_error;
static CUcontext contexts[DEVICES_MAX];

void *driver_function(const char *name, int version, CUdriverProcAddressQueryResult *status)
{
    static __typeof__(&cuGetProcAddress) find;
    void *driver = find ? NULL : dlopen("libcuda.so.1", RTLD_NOW), *function = NULL;

    if (driver)
        find = dlsym(driver, "cuGetProcAddress_v2");
    if (find)
        (void)find(name, &function, version, CU_GET_PROC_ADDRESS_DEFAULT, status);
    return function;
}

cudaError_t driver_initialize(void)
{
    static bool initialized;
    cudaError_t error = initialized ? cudaSuccess : DRIVER(cuInit, 0);

    initialized = error == cudaSuccess;
    return error;
}

cudaError_t context_enter(void)
{
    CUcontext *context = &contexts[thread_device], current = NULL;
    cudaError_t error = driver_initialize();

    if (!error && !*context)
        error = DRIVER(cuDevicePrimaryCtxRetain, context, thread_device);
    if (!error)
        error = DRIVER(cuCtxGetCurrent, &current);
    return error || current == *context ? error : DRIVER(cuCtxSetCurrent, *context);
}

cudaError_t error_keep(cudaError_t error)
{
    if (error != cudaSuccess && error != cudaErrorNotReady)
        last_error = error;
    return error;
}

cudaError_t cudaPeekAtLastError(void)
{
    return last_error;
}

cudaError_t cudaGetLastError(void)
{
    cudaError_t error = last_error;

    last_error = cudaSuccess;
    return error;
}

const char *cudaGetErrorString(cudaError_t error)
{
    const char *text = NULL;

    return DRIVER(cuGetErrorString, (CUresult)error, &text) ? "unrecognized error code" : text;
}

const char *cudaGetErrorName(cudaError_t error)
{
    const char *name = NULL;

    return DRIVER(cuGetErrorName, (CUresult)error, &name) ? "unrecognized error code" : name;
}

cudaError_t cudaDriverGetVersion(int *version)
{
    return DRIVER(cuDriverGetVersion, version);
}

cudaError_t cudaRuntimeGetVersion(int *version)
{
    *version = CUDART_VERSION;
    return cudaSuccess;
}

cudaError_t cudaGetDriverEntryPointByVersion(const char *name, void **function, unsigned version,
                                             unsigned long long flags,
                                             enum cudaDriverEntryPointQueryResult *status)
{
    *function = driver_function(name, (int)version, (CUdriverProcAddressQueryResult *)status);
    return error_keep(driver_initialize());
}

cudaError_t cudaGetDeviceCount(int *count)
{
    return INITIALIZED(cuDeviceGetCount, count);
}

cudaError_t cudaGetDevice(int *device)
{
    *device = thread_device;
    return error_keep(driver_initialize());
}

cudaError_t cudaSetDevice(int device)
{
    return INITIALIZED(cuDeviceGet, &thread_device, device) ?: error_keep(context_enter());
}

cudaError_t cudaDeviceSynchronize(void)
{
    CUcontext context = NULL;

    return IN_CONTEXT(cuCtxGetCurrent, &context)
               ?: error_keep(DRIVER_CALL("cuCtxSynchronize", cuCtxSynchronize_v2, context));
}

cudaError_t cudaDeviceGetAttribute(int *value, enum cudaDeviceAttr attribute, int device)
{
    return INITIALIZED(cuDeviceGetAttribute, value, (CUdevice_attribute)attribute, device);
}

cudaError_t cudaDeviceGetPCIBusId(char *text, int length, int device)
{
    return INITIALIZED(cuDeviceGetPCIBusId, text, length, device);
}

cudaError_t cudaDeviceCanAccessPeer(int *possible, int device, int peer)
{
    return INITIALIZED(cuDeviceCanAccessPeer, possible, device, peer);
}

cudaError_t cudaDeviceEnablePeerAccess(int peer, unsigned flags)
{
    CUcontext context = NULL;

    return INITIALIZED(cuDevicePrimaryCtxRetain, &context, peer)
               ?: IN_CONTEXT(cuCtxEnablePeerAccess, context, flags);
}

static int attribute_of(int device, CUdevice_attribute attribute)
{
    int value = 0;

    (void)DRIVER(cuDeviceGetAttribute, &value, attribute, device);
    return value;
}

cudaError_t cudaGetDeviceProperties(struct cudaDeviceProp *properties, int device)
{
    cudaError_t error = error_keep(driver_initialize());

#define ASK(name) attribute_of(device, CU_DEVICE_ATTRIBUTE_##name)
    *properties = (struct cudaDeviceProp){
        .major = ASK(COMPUTE_CAPABILITY_MAJOR),
        .minor = ASK(COMPUTE_CAPABILITY_MINOR),
        .warpSize = ASK(WARP_SIZE),
        .multiProcessorCount = ASK(MULTIPROCESSOR_COUNT),
        .maxThreadsPerBlock = ASK(MAX_THREADS_PER_BLOCK),
        .maxThreadsDim = {ASK(MAX_BLOCK_DIM_X), ASK(MAX_BLOCK_DIM_Y), ASK(MAX_BLOCK_DIM_Z)},
        .maxGridSize = {ASK(MAX_GRID_DIM_X), ASK(MAX_GRID_DIM_Y), ASK(MAX_GRID_DIM_Z)},
        .sharedMemPerBlock = ASK(MAX_SHARED_MEMORY_PER_BLOCK),
        .sharedMemPerBlockOptin = ASK(MAX_SHARED_MEMORY_PER_BLOCK_OPTIN),
        .sharedMemPerMultiprocessor = ASK(MAX_SHARED_MEMORY_PER_MULTIPROCESSOR),
        .regsPerBlock = ASK(MAX_REGISTERS_PER_BLOCK),
        .regsPerMultiprocessor = ASK(MAX_REGISTERS_PER_MULTIPROCESSOR),
        .maxThreadsPerMultiProcessor = ASK(MAX_THREADS_PER_MULTIPROCESSOR),
        .maxBlocksPerMultiProcessor = ASK(MAX_BLOCKS_PER_MULTIPROCESSOR),
        .l2CacheSize = ASK(L2_CACHE_SIZE),
        .memoryBusWidth = ASK(GLOBAL_MEMORY_BUS_WIDTH),
        .unifiedAddressing = ASK(UNIFIED_ADDRESSING),
        .canMapHostMemory = ASK(CAN_MAP_HOST_MEMORY),
        .pciBusID = ASK(PCI_BUS_ID),
        .cooperativeLaunch = ASK(COOPERATIVE_LAUNCH),
        .clusterLaunch = ASK(CLUSTER_LAUNCH),
    };
    if (!error)
        error = INITIALIZED(cuDeviceGetName, properties->name, sizeof properties->name, device);
    if (!error)
        error = INITIALIZED(cuDeviceGetUuid, &properties->uuid, device);
    return error ?: INITIALIZED(cuDeviceTotalMem, &properties->totalGlobalMem, device);
}
