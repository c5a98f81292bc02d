/* SPDX-License-Identifier: Apache-2.0 */
/* Progress of long operations, in bytes. */
#pragma once

#include <stdint.h>

/* `update` is called from time to time, in the process and thread of the caller. `done` never
 * decreases, and equals `total` at the end of a successful operation. */
struct progress {
    void (*update)(void *context, uint64_t done, uint64_t total);
    void *context;
};

static inline void progress_update(const struct progress *progress, uint64_t done, uint64_t total)
{
    if (progress && progress->update)
        progress->update(progress->context, done, total);
}
