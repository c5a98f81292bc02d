/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The standard output and standard error that a workload shares with its caller. The workload has
 * mounts of its own. So a descriptor with the mount and the inode of such a file was inherited or
 * opened as /dev/stdout, and a file that the workload opens by its name is never taken for one.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/proc/descriptors.h"

struct outputs {
    struct output_file {
        int mount;
        uint64_t inode;
    } output, errors;
};

#define OUTPUTS_NONE ((struct outputs){.output.inode = 0})

/* Those of this process. */
struct outputs outputs_of_self(void);

/* Whether both streams go to one file. */
bool outputs_are_merged(const struct outputs *outputs);

/* Returns STDOUT_FILENO, also for merged streams, or STDERR_FILENO. -1: it is another file. */
int outputs_find(const struct outputs *outputs, const struct descriptor *descriptor);

/* Changes the kind of their descriptors to DESCRIPTOR_OUTPUT. */
void outputs_mark(const struct outputs *outputs, struct descriptor_table *table);
