/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Kernels that real programs bring as machine code. Nothing here can run them, so all of them are
 * one kernel that does nothing, in one module.
 */
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "machine-code.h"
#include "process.h"

char fake_machine_code_module, fake_machine_code_kernel;

/* A cubin, a fat binary, or the wrapper that nvcc puts around one. */
bool fake_is_machine_code(const void *image)
{
    return strncmp(image, "\177ELF", 4) == 0 || strncmp(image, "\x50\xed\x55\xba", 4) == 0 ||
           strncmp(image, "\xb1\x43\x62\x46", 4) == 0;
}

/* It opens the file, because the record of a start has to see that. */
int cuModuleLoad(void **module, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return CU_FILE_NOT_FOUND;
    (void)close(fd);
    *module = &fake_machine_code_module;
    return STASIS_CU_SUCCESS;
}

int cuLibraryLoadFromFile(void **library, const char *path)
{
    return cuModuleLoad(library, path);
}

int cuLibraryLoadData(void **library)
{
    *library = &fake_machine_code_module;
    return STASIS_CU_SUCCESS;
}

int cuLibraryGetKernel(void **kernel)
{
    *kernel = &fake_machine_code_kernel;
    return STASIS_CU_SUCCESS;
}

int cuKernelGetFunction(void **function, void *kernel)
{
    *function = kernel;
    return STASIS_CU_SUCCESS;
}

int cuLaunchKernelEx(const void *configuration, void *function)
{
    int device, result = fake_context_begin(&device);

    (void)configuration;
    if (result == STASIS_CU_SUCCESS && function != &fake_machine_code_kernel)
        result = STASIS_CU_ERROR_NOT_SUPPORTED;
    return fake_call_end(result);
}

int cuFuncGetAttribute(int *value, int attribute)
{
    enum { MAX_THREADS_PER_BLOCK = 0, NUM_REGS = 4 };

    *value = attribute == MAX_THREADS_PER_BLOCK ? 1024 : attribute == NUM_REGS ? 32 : 0;
    return STASIS_CU_SUCCESS;
}

int cuOccupancyMaxActiveBlocksPerMultiprocessor(int *blocks)
{
    *blocks = 2;
    return STASIS_CU_SUCCESS;
}

int cuOccupancyMaxActiveClusters(int *clusters)
{
    *clusters = 66;
    return STASIS_CU_SUCCESS;
}

int cuCtxGetLimit(size_t *limit)
{
    *limit = 1 << 20;
    return STASIS_CU_SUCCESS;
}

#define DEFINE(name, result) \
    int name(void)           \
    {                        \
        return result;       \
    }
FAKE_FUNCTIONS_WITHOUT_EFFECT(DEFINE)
