/* SPDX-License-Identifier: Apache-2.0 */
/* Functions of the vendor's library that this library calls itself, without the gate. */
#pragma once

#include <stdbool.h>

#include "host/gpu/memory/driver-functions.h"

extern struct driver_functions driver;

/* Whether the driver has all functions that are needed. */
bool driver_is_usable(void);

/* Looks up the functions. `find`: dlsym(3) of the C library. */
void driver_fill(void *library, void *(*find)(void *library, const char *name));
