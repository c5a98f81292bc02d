/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The direct path (host/gpu/driver/device-path.h), for processes that run with libstasis-gpumem.so.
 * They hand over their device memory as descriptors before CUDA and CRIU save the rest, and it is
 * copied from where it is (host/gpu/memory/save.h). As long as a process has the descriptors, the
 * same memory can be mapped again. So a source that continues gets its memory back without a copy.
 */
#pragma once

#include "host/gpu/driver/device-path.h"

extern const struct device_path_ops device_path_direct;

/* Gives a restored process the memory that host/gpu/memory/load.h has loaded, and lets it use the
 * driver again. The process must not be stopped. The vault stays the caller's. Codes: see
 * host/gpu/memory/client.h. */
int direct_give_memory(pid_t pid, int vault, struct error *error);

/* Gives the memory to a process that continues without it after a failure, in case the process that
 * had to do it has died. Does nothing if the memory is there. */
void direct_recover_memory(pid_t pid, int vault);

/* Whether the library in a process answers that its device memory is there. */
bool direct_has_memory(pid_t pid);
