/* SPDX-License-Identifier: Apache-2.0 */
/* The driver's functions for device memory, for the preloaded library and for the worker. */
#pragma once

#include "host/gpu/driver/memory-abi.h"

/* A function that the driver lacks is NULL. */
struct driver_functions {
#define FUNCTION(name, member, type, needed_by) stasis_cu_##type *member;
#include "host/gpu/memory/driver-functions.def"
#undef FUNCTION
};

enum needed_by {
    NEEDED_BY_NOBODY = 0,
    NEEDED_BY_PRELOAD = 1,
    NEEDED_BY_WORKER = 2,
    NEEDED_BY_BOTH = NEEDED_BY_PRELOAD | NEEDED_BY_WORKER,
};

/* Looks up all functions with `find`, which is dlsym(3) of the C library. Returns the name of one
 * that is missing although `user` needs it, or NULL. */
const char *driver_functions_find(void *library, void *(*find)(void *library, const char *name),
                                  enum needed_by user, struct driver_functions *ret_functions);
