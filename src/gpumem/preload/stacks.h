/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A context reserves a stack for each thread that its GPU can run: at least 264 MiB on an H200. The
 * driver copies them in each checkpoint and restore, although they mean nothing while no kernel
 * runs. So their size is 0 for that time (cuCtxSetLimit, CU_LIMIT_STACK_SIZE).
 *
 * Call both functions with the memory lock held, the gate closed and the GPUs idle. They change the
 * current context.
 */
#pragma once

#include "cuda/memory-abi.h"

/* Frees the stacks of the contexts that have mapped memory. Stacks that can't be freed are saved by
 * the driver. */
void stacks_free(void);

/* Sets the former sizes. After an error, the program must not run until a repetition succeeds. */
stasis_cu_result stacks_restore(void);
