/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What PyTorch, Triton and the engines need of the driver for their kernels. Each function is
 * declared with only the first parameters, which it uses.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

extern char fake_machine_code_module, fake_machine_code_kernel; /* their addresses are handles */

bool fake_is_machine_code(const void *image);

int cuModuleLoad(void **module, const char *path);
int cuLibraryLoadFromFile(void **library, const char *path);
int cuLibraryLoadData(void **library);
int cuLibraryGetKernel(void **kernel);
int cuKernelGetFunction(void **function, void *kernel);
int cuLaunchKernelEx(const void *configuration, void *function);
int cuFuncGetAttribute(int *value, int attribute);
int cuOccupancyMaxActiveBlocksPerMultiprocessor(int *blocks);
int cuOccupancyMaxActiveClusters(int *clusters);
int cuCtxGetLimit(size_t *limit);

/* With their results. Those that are not supported exist because libraries are linked with them. */
#define FAKE_FUNCTIONS_WITHOUT_EFFECT(F)               \
    F(cuCtxGetId, STASIS_CU_ERROR_NOT_SUPPORTED)       \
    F(cuCtxResetPersistingL2Cache, STASIS_CU_SUCCESS)  \
    F(cuCtxSetLimit, STASIS_CU_SUCCESS)                \
    F(cuFuncSetAttribute, STASIS_CU_SUCCESS)           \
    F(cuFuncSetCacheConfig, STASIS_CU_SUCCESS)         \
    F(cuKernelSetAttribute, STASIS_CU_SUCCESS)         \
    F(cuLaunchCooperativeKernel, STASIS_CU_SUCCESS)    \
    F(cuLibraryUnload, STASIS_CU_SUCCESS)              \
    F(cuLinkAddData_v2, STASIS_CU_ERROR_NOT_SUPPORTED) \
    F(cuLinkComplete, STASIS_CU_ERROR_NOT_SUPPORTED)   \
    F(cuLinkCreate_v2, STASIS_CU_ERROR_NOT_SUPPORTED)  \
    F(cuStreamSetAttribute, STASIS_CU_SUCCESS)         \
    F(cuTensorMapEncodeIm2col, STASIS_CU_SUCCESS)      \
    F(cuTensorMapEncodeTiled, STASIS_CU_SUCCESS)

#define FAKE_DECLARE(name, result) int name(void);
FAKE_FUNCTIONS_WITHOUT_EFFECT(FAKE_DECLARE)
