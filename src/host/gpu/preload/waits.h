/* SPDX-License-Identifier: Apache-2.0 */
/* A program that has waited for its work expects that the memory of cuMemFreeAsync is free, and so
 * does one that asks for the free memory. Each function replaces the driver's function of the same
 * name. */
#pragma once

#include "host/gpu/driver/memory-abi.h"

stasis_cu_ctx_synchronize waits_ctx_synchronize;
stasis_cu_ctx_synchronize_v2 waits_ctx_synchronize_v2;
stasis_cu_stream_synchronize waits_stream_synchronize, waits_stream_synchronize_ptsz;
stasis_cu_event_synchronize waits_event_synchronize;
stasis_cu_mem_get_info waits_mem_get_info;
