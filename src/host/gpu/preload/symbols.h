/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives the program this library's functions instead of the driver's. A program gets the addresses
 * of the driver's functions by dlsym(3), by cuGetProcAddress, or because it is linked with the
 * driver. In the last case they are in the relocation tables of the program and its libraries,
 * where they are replaced.
 *
 * A plugin that is linked with the driver still has the driver's functions in its constructor, and
 * until the next dlsym(3) or checkpoint if it is loaded by a name without a directory. So long, it
 * can't free large memory of others. Without a dlsym(3), a function that it binds lazily and first
 * calls during a checkpoint does not wait at the gate.
 */
#pragma once

/* dlsym(3) of the C library, for enter.S. */
extern void *(*symbols_real_dlsym)(void *handle, const char *name);

/* The result of dlsym(3), for enter.S. NULL: the C library's function is called. */
void *symbols_answer(void *handle, const char *name, const void *caller);

typedef void *symbols_dlopen(const char *path, int flags);

/* The function that answers dlopen(3) for this path, for enter.S. */
symbols_dlopen *symbols_choose_dlopen(const char *path);

/* Replaces the driver's functions in libraries that were loaded since the last dlsym(3). It never
 * waits for a constructor, so it misses functions that the dynamic linker has yet to resolve. */
void symbols_catch_up(void);
