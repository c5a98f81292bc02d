/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Legacy CUDA IPC (cuIpcGetMemHandle) for memory that this library has allocated. The driver does
 * not accept it, because it is no ordinary allocation. A handle names an abstract unix socket of
 * the process that has the memory. Another process opens the handle by requesting a descriptor
 * there. Both processes have to be in the same network namespace and run with this library. Each
 * function replaces the driver's function of the same name.
 */
#pragma once

#include <stdbool.h>

#include "host/gpu/driver/memory-abi.h"

stasis_cu_ipc_get_mem_handle ipc_get_mem_handle;
stasis_cu_ipc_open_mem_handle ipc_open_mem_handle;
stasis_cu_ipc_close_mem_handle ipc_close_mem_handle;

/* The socket for these requests; -1: no handle was created. The service polls it and calls
 * ipc_serve() when a process has connected. */
int ipc_listener(void);
void ipc_serve(void);

/* The same for any object. Call them with the memory lock held. */
bool ipc_make_handle(uint32_t object, struct stasis_cu_ipc_mem_handle *handle);
bool ipc_is_handle_of(const struct stasis_cu_ipc_mem_handle *handle, uint32_t object);

/* Requests a descriptor of the memory from the process that has made a handle. -1 on failure. */
int ipc_request(const struct stasis_cu_ipc_mem_handle *handle);

/* Call it when the service starts. */
void ipc_begin(void);

/* Call it in a forked child. */
void ipc_forget(void);
