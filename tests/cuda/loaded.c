/* SPDX-License-Identifier: Apache-2.0 */
/* A library for cuda-odd-workload. Each entry of its table is a relocation, and the linker makes
 * the table read-only when it has done all of them. */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>

#include "cuda-api.h"

/* How a library finds the driver's functions that it is linked with. */
void *loaded_find(const char *name);

void *loaded_find(const char *name)
{
    return dlsym(RTLD_DEFAULT, name);
}

/* How a library that replaces functions finds the next ones. */
void *loaded_find_next(const char *name);

void *loaded_find_next(const char *name)
{
    void *volatile function = dlsym(RTLD_NEXT, name); /* no tail call: the caller matters */

    return function;
}

/* A plugin makes itself known without dlsym(3). */
extern void (*const loaded_functions[])(void);

__attribute__((constructor)) static void announce_table(void)
{
    char address[32];

    (void)snprintf(address, sizeof address, "%p", (const void *)loaded_functions);
    (void)setenv("LOADED_FUNCTIONS", address, 1);
}

#define SOME                                                                              \
    (void (*)(void)) cuInit, (void (*)(void))cuMemAlloc_v2, (void (*)(void))cuMemFree_v2, \
        (void (*)(void))cuCtxSynchronize
#define MORE SOME, SOME, SOME, SOME, SOME, SOME, SOME, SOME
#define MANY MORE, MORE, MORE, MORE, MORE, MORE, MORE, MORE

void (*const loaded_functions[])(void) = {MANY, MANY, MANY, MANY, MANY, MANY, MANY, MANY};
