/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory objects that can't leave the process and that other processes have, too. The driver's own
 * checkpoint hangs with them, or can't be restored. So they are listed here, and a process that has
 * any is not saved (GPUMEM_UNMOVABLE_… in host/gpu/memory/protocol.h). The program keeps the
 * driver's handles.
 *
 * All functions but the last have to be called with the lock of memory.h held.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "host/gpu/driver/memory-abi.h"

/* Notes an object of which the program has got a handle. `kind`: GPUMEM_UNMOVABLE_…. `shared`:
 * another process has it. If it is listed already, this is one more handle. */
void unmovable_add(stasis_cu_handle handle, uint32_t kind, bool shared);

/* The following do nothing for handles and addresses that are not listed. */
void unmovable_set_kind(stasis_cu_handle handle, uint32_t kind);
void unmovable_share(stasis_cu_handle handle);
void unmovable_retain(stasis_cu_handle handle);
void unmovable_release(stasis_cu_handle handle);
void unmovable_map(stasis_cu_handle handle, stasis_cu_pointer start);
void unmovable_unmap(stasis_cu_pointer start, uint64_t size);

/* Returns the kinds of all objects that are shared. */
uint32_t unmovable_kinds(void);
