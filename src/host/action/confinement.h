/* SPDX-License-Identifier: Apache-2.0 */
/* What limits a workload besides its namespaces and credentials, and so has to limit a command. */
#pragma once

#include "base/proc/filters.h"
#include "host/action/attempt.h"

struct confinement {
    struct filter_list filters; /* those that a child does not inherit */
    const char *attribute;      /* the file in /proc that takes `label`; "": the label stays */
    char *label;
};

/* The caller releases the result with confinement_done(). "hook-unsafe", "process-gone",
 * "process-unreadable" */
int confinement_read(const struct hook_attempt *attempt, struct confinement *ret,
                     struct error *error);
void confinement_done(struct confinement *confinement);

/* Lets this process enter the workload completely, and limits it in the same way, except for the
 * label. Errors: those of workload_enter(). */
int confinement_enter(const struct hook_attempt *attempt, const struct confinement *confinement,
                      struct error *error);
