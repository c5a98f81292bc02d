/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/peek.h"

#include <errno.h>
#include <linux/rseq.h>
#include <stddef.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The system call itself stores the word at an address. Only the C library's function returns
 * it. */
int peek_word(pid_t thread, uint64_t address, uint64_t *ret)
{
    return syscall(SYS_ptrace, PTRACE_PEEKDATA, thread, address, ret) < 0 ? -errno : 0;
}

int peek_sequence(pid_t thread, uint64_t *ret_field, uint64_t *ret_sequence)
{
    struct __ptrace_rseq_configuration configuration = {0};
    uint64_t field;
    int r;

    *ret_field = 0;
    if (syscall(SYS_ptrace, PTRACE_GET_RSEQ_CONFIGURATION, thread, sizeof configuration,
                &configuration) < 0 ||
        !configuration.rseq_abi_pointer)
        return 0;
    field = configuration.rseq_abi_pointer + offsetof(struct rseq, rseq_cs);
    r = peek_word(thread, field, ret_sequence);
    if (r == 0 && *ret_sequence)
        *ret_field = field;
    return r;
}
