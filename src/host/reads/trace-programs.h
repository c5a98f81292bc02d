/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The BPF programs of a trace (trace.h). They are short enough to be assembled here, so that the
 * build needs no compiler for BPF. They only observe: no system call waits for them, or fails.
 */
#pragma once

#include <limits.h>
#include <linux/bpf.h>

#include "host/reads/trace-events.h"

enum trace_map {
    TRACE_MAP_RING,    /* of struct trace_event */
    TRACE_MAP_TASKS,   /* the descendants of the first process */
    TRACE_MAP_SCRATCH, /* TRACE_EVENT_MAXIMUM bytes for each program and processor */
    TRACE_MAP_LOST,    /* one number, which is 1 after an event was lost */
    TRACE_MAPS
};

enum trace_point {
    TRACE_POINT_EXIT,
    TRACE_POINT_FORK,
    TRACE_POINT_EXECUTION,
    TRACE_POINT_CALL,
    TRACE_POINTS
};

enum { TRACE_EVENT_MAXIMUM = sizeof(struct trace_event) + PATH_MAX };

struct trace_plan {
    const int *maps; /* a descriptor for each enum trace_map */
    /* The first process, by its pid in its own namespace. The device is in the kernel's form. */
    uint64_t namespace_device, namespace_inode;
    int32_t pid;
    int execution_paths[2]; /* offsets of `filename` and `interp` in struct linux_binprm */
};

enum { TRACE_INSTRUCTIONS_MAXIMUM = 512 };

struct trace_program {
    const char *tracepoint;
    struct bpf_insn code[TRACE_INSTRUCTIONS_MAXIMUM];
    size_t count;
};

void trace_program_assemble(struct trace_program *ret_program, enum trace_point point,
                            const struct trace_plan *plan);
