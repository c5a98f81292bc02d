/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/driver.h"

#include <stddef.h>

enum { FIRST_VERSION = 11030 }; /* of CUDA that has cuGetProcAddress */

struct driver_functions driver;

static bool usable;

bool driver_is_usable(void)
{
    return usable;
}

/* Functions are recognised by their addresses (functions.c). A driver that returns others from
 * cuGetProcAddress than the dynamic linker would have only some of them replaced. */
static bool addresses_agree(void)
{
    void *function = NULL;

    return !driver.get_proc_address ||
           (driver.get_proc_address("cuMemFree", &function, FIRST_VERSION, 0) ==
                STASIS_CU_SUCCESS &&
            function == (void *)(uintptr_t)driver.mem_free);
}

void driver_fill(void *library, void *(*find)(void *library, const char *name))
{
    usable = !driver_functions_find(library, find, NEEDED_BY_PRELOAD, &driver) && addresses_agree();
}
