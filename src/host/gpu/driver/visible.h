/* SPDX-License-Identifier: Apache-2.0 */
/* Which GPUs the driver shows to a process that works for others. CUDA lists no whole GPU as soon
 * as it lists a MIG instance of any other one. So GPUs in MIG mode are hidden. */
#pragma once

#include "host/gpu/driver/gpu.h"

/* Keeps a list of all GPUs for this process and its children, which saves them a look of their own.
 */
void cuda_visible_record(const struct cuda_devices *devices);

/* Sets CUDA_VISIBLE_DEVICES if the machine has both kinds of GPUs. Call it before cuInit, in a leaf
 * process without threads: it may load the management library. */
void cuda_visible_hide_mig(void);
