/* SPDX-License-Identifier: Apache-2.0 */
/* Memory that processes share in a way with which they can't be saved: the driver hangs with it, or
 * can't restore it. */
#pragma once

#include <stddef.h>
#include <sys/types.h>

#include "host/gpu/memory/client.h"

struct unmovable_memory {
    const char *code; /* of the catalogue */
    const char *what; /* "uses NVLink multicast" */
    const char *cure; /* "start it with …" */
};

/* Returns a kind of such memory that a process has, by the bits in a reply of its library; NULL
 * behind the last one. */
const struct unmovable_memory *unmovable_memory_at(uint32_t kinds, size_t index);

/* Refuses a process that has any, with the code of the first kind. Returns 0 if it has none. */
int unmovable_memory_refuse(pid_t pid, uint32_t kinds, struct error *error);

/* Asks a process what it shares: `unmovable` and `foreign` of the reply. Both are 0 if it does not
 * answer. */
struct gpumem_reply shared_memory_of(pid_t pid);
