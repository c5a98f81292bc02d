/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the same function in several threads. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

#include "base/basic/error.h"

/* The function. `index` is the number of the thread, and 0 in the calling thread. `stop` becomes
 * true when another thread has failed. */
typedef int (*parallel_body)(void *context, unsigned index, const atomic_bool *stop,
                             struct error *error);

/* Runs `body` in `threads` threads including the calling one, or in fewer if the system does not
 * allow more. Returns 0 or the first error. */
int parallel_run(unsigned threads, parallel_body body, void *context, struct error *error);
