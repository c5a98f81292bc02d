/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The processors and the limits of control groups that a tree has. A snapshot can't bring them
 * along. But programs size their pools of threads and their caches by them when they start, so a
 * restore reports differences. The member "resources" of a manifest has those of the source.
 *
 * The limits of all controllers and parent groups are compared, but not weights such as cpu.weight.
 * Values from 10,000 on may differ by 1 %. Rules for devices are compared only outside containers,
 * and only with cgroup v1.
 */
#pragma once

#include <jansson.h>

#include "base/basic/reporter.h"
#include "base/proc/process.h"

/* Returns {"processors", "limits": {NAME: VALUE}, "partial"} for some processes, with the limits of
 * the first one (base/proc/cgroup-limits.h). What can't be read is missing. `contained`: they are
 * in a container. */
json_t *resources_describe(const struct process *processes, size_t count, bool contained);

/* Whether a value, which may be NULL, can be compared. */
bool resources_are_valid(const json_t *resources);

/* Returns how many processors they stand for: the less of their number and of the quota, rounded
 * up. 0: not known. */
unsigned resources_count_processors(const json_t *resources);

/* Whether a limit is lower than another one by enough to be reported. Large limits are often
 * derived from the memory of the machine, which differs a little among machines of one kind. */
bool resources_is_lower(uint64_t limit, uint64_t other);

/* Returns "was 400 MiB and is 1.2 GiB now", or NULL if `copy` has about the same limits of memory
 * as `source`. The caller frees it. */
char *resources_find_other_memory_limit(const json_t *source, const json_t *copy);

/* Notes "fewer-processors", "limits-looser" and "limits-tighter". */
void resources_compare(const json_t *source, const json_t *copy, struct reporter *reporter);
