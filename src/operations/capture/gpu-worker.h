/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the path "staged" for processes with the GPU library when the worker that would copy
 * their memory can't run. */
#pragma once

#include "host/gpu/memory/save.h"
#include "operations/capture/gpus.h"

/* Waits until the worker is ready. Call it before any memory is handed over, because the driver
 * alone can't restore a process after that. If the worker can't run and the driver can save all
 * processes, they get the path "staged": `*save` is freed and set to NULL, and a note has the
 * reason. Errors: those of device_save_await_ready(). */
int capture_await_gpu_worker(struct capture_gpus *gpus, struct device_save **save,
                             struct reporter *reporter, struct error *error);

/* Whether the driver alone can save and restore a process that has the library. `reply`: its answer
 * to GPUMEM_INSPECT. */
struct gpumem_reply;
bool capture_can_stage(pid_t pid, const struct gpumem_reply *reply);
