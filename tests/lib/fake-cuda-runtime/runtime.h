/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stand-in for the CUDA runtime, on the documented calls of the driver. NVIDIA's own needs an
 * undocumented one, which tests/lib/fake-cuda lacks. No kernel runs. Test code, never installed.
 */
#pragma once

#include <cuda.h>
#include <cuda_runtime_api.h>

/* Like NVIDIA's runtime, it finds the driver by dlopen and cuGetProcAddress, so a preloaded library
 * sees all calls. NULL: the driver has no such function. */
void *driver_function(const char *name, int version, CUdriverProcAddressQueryResult *status);

/* Each of these returns an error, or 0. */
cudaError_t driver_initialize(void);
cudaError_t context_enter(void);           /* the primary context of the thread's device */
cudaError_t error_keep(cudaError_t error); /* for cudaGetLastError */

/* The two interfaces have the same error numbers. cuda.h renames a function to its newest form, and
 * cuGetProcAddress wants the plain name, so each macro below passes both. */
#define DRIVER_CALL(name, function, ...)                                 \
    ({                                                                   \
        static __typeof__(&function) found;                              \
        if (!found)                                                      \
            found = driver_function(name, CUDA_VERSION, NULL);           \
        found ? (cudaError_t)found(__VA_ARGS__) : cudaErrorNotSupported; \
    })

/* A call of the driver: as it is, once the driver is initialized, or in the thread's context. */
#define DRIVER(function, ...) DRIVER_CALL(#function, function, __VA_ARGS__)
#define INITIALIZED(function, ...) \
    error_keep(driver_initialize() ?: DRIVER_CALL(#function, function, __VA_ARGS__))
#define IN_CONTEXT(function, ...) \
    error_keep(context_enter() ?: DRIVER_CALL(#function, function, __VA_ARGS__))
