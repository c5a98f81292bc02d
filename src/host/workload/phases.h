/* SPDX-License-Identifier: Apache-2.0 */
/* The phases of an operation (a capture or a restore): reported while they run, and recorded for
 * the manifest and the result. */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"
#include "data/copy/progress.h"

struct phases {
    struct reporter *reporter;
    json_t *list; /* [{"name", "seconds"}] in the order in which they ended */
    uint64_t begun, phase_begun;
    const char *name;
};

/* Starts the operation. The caller frees it with phases_done(). */
void phases_begin(struct phases *phases, struct reporter *reporter);

/* Ends the current phase and starts the next one. `name` must be a constant. */
void phases_next(struct phases *phases, const char *name);

/* Ends the current phase, if any. */
void phases_end(struct phases *phases);

/* Returns the seconds since phases_begin(). */
double phases_seconds(const struct phases *phases);

void phases_done(struct phases *phases);

/* Returns a progress that passes the number of copied bytes on to `reporter` (may be NULL). */
struct progress phases_progress(struct reporter *reporter);
