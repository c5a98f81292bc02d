/* SPDX-License-Identifier: Apache-2.0 */
/* Functions of the CRIU that has loaded the plugin. They are looked up at run time, and a CRIU may
 * lack any of them. */
#pragma once

#include <stdbool.h>

/* Writes a line to CRIU's log. The line break is added. */
void criu_log(int level, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Records in the images that a restore needs this plugin. */
void criu_inventory_add(void);

/* At restore: takes that record as fulfilled. Returns false when the images don't need this
 * plugin. */
bool criu_inventory_remove(void);

/* Lets CRIU stop the tasks one by one with ptrace(2), and not with a cgroup freezer. In a frozen
 * cgroup the restore threads of CUDA could not run. */
void criu_avoid_freezer(void);
