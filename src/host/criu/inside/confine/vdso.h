/* SPDX-License-Identifier: Apache-2.0 */
/* The vDSO: code that the kernel maps into each process, so that it can read the clock without a
 * system call. The mapping [vdso] follows its data, [vvar] (vdso(7)). */
#pragma once

#include <stdint.h>

#include "host/criu/inside/core/tracee.h"

/*
 * Gives a restored process the vDSO of this kernel. `data`, `code`, `end`: addresses of the old
 * data and code, and the end of the code. A copy of the old code is there now, and nothing at the
 * address of the data.
 *
 * If the code is the same, this kernel's vDSO is mapped at the old address. If it comes from
 * another kernel, the functions of the copy, whose addresses the program knows, become jumps to the
 * new ones. The program may have changed the copy, so its symbol table is trusted only for offsets
 * within it. Returns 0 or a negative errno.
 */
int vdso_restore(struct tracee *tracee, int proc, uint64_t data, uint64_t code, uint64_t end);
