/* SPDX-License-Identifier: Apache-2.0 */
/* Names of the states of a CUDA process: running, locked, checkpointed, failed, … */
#pragma once

#include "host/gpu/driver/driver-abi.h"

/* Returns a static text; "unknown" for an undocumented state. */
const char *cuda_state_name(stasis_cu_process_state state);
