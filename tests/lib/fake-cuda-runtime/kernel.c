/* SPDX-License-Identifier: Apache-2.0 */
/* What a program asks about its kernels, and what nvcc's code calls around a launch. The launches
 * themselves are stubs (build.py). */
#include "runtime.h"

/* They are in crt/host_runtime.h and crt/device_functions.h, which are C++. */
void **__cudaRegisterFatBinary(void *binary);
cudaError_t __cudaGetKernel(cudaKernel_t *kernel, const void *function);
unsigned __cudaPushCallConfiguration(void);
cudaError_t __cudaPopCallConfiguration(dim3 *grid, dim3 *block, size_t *shared, void **stream);

static void *module;

void **__cudaRegisterFatBinary(void *binary)
{
    return &module;
}

cudaError_t __cudaGetKernel(cudaKernel_t *kernel, const void *function)
{
    *kernel = (cudaKernel_t)function;
    return cudaSuccess;
}

unsigned __cudaPushCallConfiguration(void)
{
    return 0;
}

cudaError_t __cudaPopCallConfiguration(dim3 *grid, dim3 *block, size_t *shared, void **stream)
{
    *grid = *block = (dim3){1, 1, 1};
    *shared = 0;
    *stream = NULL;
    return cudaSuccess;
}

cudaError_t cudaFuncGetAttributes(struct cudaFuncAttributes *attributes, const void *function)
{
    *attributes = (struct cudaFuncAttributes){.maxThreadsPerBlock = 1024,
                                              .numRegs = 32,
                                              .ptxVersion = 90,
                                              .binaryVersion = 90,
                                              .maxDynamicSharedSizeBytes = 48 << 10};
    return cudaSuccess;
}

cudaError_t cudaOccupancyMaxActiveBlocksPerMultiprocessorWithFlags(int *blocks,
                                                                   const void *function,
                                                                   int block_size, size_t shared,
                                                                   unsigned flags)
{
    *blocks = 2;
    return cudaSuccess;
}

cudaError_t cudaOccupancyMaxActiveBlocksPerMultiprocessor(int *blocks, const void *function,
                                                          int block_size, size_t shared)
{
    return cudaOccupancyMaxActiveBlocksPerMultiprocessorWithFlags(blocks, function, block_size,
                                                                  shared, cudaOccupancyDefault);
}

cudaError_t cudaOccupancyMaxActiveClusters(int *clusters, const void *function,
                                           const cudaLaunchConfig_t *configuration)
{
    return IN_CONTEXT(cuOccupancyMaxActiveClusters, clusters, (CUfunction)function, NULL);
}
