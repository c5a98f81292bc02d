/* SPDX-License-Identifier: Apache-2.0 */
/* The work of one thread of a copy job. Used only by the engine. */
#pragma once

#include "data/copy/state.h"

/*
 * Copies ranges until none are left or the job stops. Records errors in `state`. Works on up to
 * `count` pieces at the same time, each in one of `buffers`. `thread` is 0 in the calling thread of
 * the job, which also reports progress and checks for signals.
 */
void copy_pipeline_run(struct copy_state *state, unsigned thread, void *const *buffers,
                       size_t count);
