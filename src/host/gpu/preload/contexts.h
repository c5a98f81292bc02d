/* SPDX-License-Identifier: Apache-2.0 */
/* The end of contexts. The driver then frees their ordinary allocations, but not the memory that
 * this library has allocated instead. Each function replaces the driver's function of the same
 * name. */
#pragma once

#include "host/gpu/driver/memory-abi.h"

stasis_cu_ctx_destroy contexts_ctx_destroy;
stasis_cu_primary_context_end contexts_primary_release, contexts_primary_release_v2;
stasis_cu_primary_context_end contexts_primary_reset, contexts_primary_reset_v2;
