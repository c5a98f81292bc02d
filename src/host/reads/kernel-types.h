/* SPDX-License-Identifier: Apache-2.0 */
/* The layout of the running kernel's structures, from its BTF (Documentation/bpf/btf.rst). */
#pragma once

#include <stddef.h>

#define KERNEL_TYPES_PATH "/sys/kernel/btf/vmlinux"

/* Sets the offset in bytes for each of the `count` members of a structure. Returns 0 or a negative
 * errno. -ENODATA: the kernel has no such member. */
int kernel_types_find_offsets(const char *structure, const char *const *members, size_t count,
                              int *ret_offsets);
