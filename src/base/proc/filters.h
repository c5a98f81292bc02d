/* SPDX-License-Identifier: Apache-2.0 */
/* The seccomp filters of a process: programs of classic BPF (seccomp(2)). */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

enum {
    FILTER_INSTRUCTION_BYTES = 8,
    FILTER_BYTES_MAXIMUM = 4096 * FILTER_INSTRUCTION_BYTES, /* BPF_MAXINSNS */
    /* The kernel limits all filters of a thread to 32768 instructions, and adds four for each
     * filter. The shortest filter has one. */
    FILTERS_MAXIMUM = 32768 / 5,
};

struct filter {
    uint8_t *code;
    size_t length; /* in bytes */
};

struct filter_list {
    struct filter *filters; /* in the order in which they were installed */
    size_t count;
};

#define FILTER_LIST_INIT ((struct filter_list){0})

/*
 * Reads the filters of a process's main thread. Only a tracer may read them (ptrace(2),
 * PTRACE_SECCOMP_GET_FILTER), so the thread stops for about 0.1 ms. The caller needs CAP_SYS_ADMIN
 * in the initial user namespace and must not have a filter itself. "seccomp-unreadable",
 * "target-traced" (another process traces it), "process-gone".
 */
int filter_list_read(pid_t pid, struct filter_list *ret, struct error *error);
void filter_list_done(struct filter_list *list);
