/* SPDX-License-Identifier: Apache-2.0 */
/* The thread that serves clients (host/gpu/memory/protocol.h). It is started with the first
 * allocation that can leave the process. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/* Starts the service if it does not run yet. Returns false if that is not possible; memory then has
 * to be allocated by the driver. */
bool service_is_ready(void);

/* Call it in a forked child, which has no service thread. Releases everything that belongs to the
 * parent, with the memory. Mutexes may have been locked by threads that the child does not have, so
 * they are initialised. */
void service_forget(void);

/* Sends a message with a descriptor, or without one if `fd` is -1. Never waits. Returns false when
 * the other end is closed. */
bool service_send(int to, const void *data, size_t length, int fd);

/* Lets other processes know that this one has imported memory. */
void service_note_import(void);

/* Wakes the service, so that it polls a new socket, too. */
void service_wake(void);
