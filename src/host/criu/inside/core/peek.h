/* SPDX-License-Identifier: Apache-2.0 */
/* Reads from a thread that is traced and stopped. Both functions return 0 or a negative errno. */
#pragma once

#include <stdint.h>
#include <sys/types.h>

int peek_word(pid_t thread, uint64_t address, uint64_t *ret);

/* `ret_field`: the address of rseq_cs in the thread's struct rseq (rseq(2)), or 0 if the thread is
 * in no restartable sequence, or the kernel does not show that. `ret_sequence`: its value. */
int peek_sequence(pid_t thread, uint64_t *ret_field, uint64_t *ret_sequence);
