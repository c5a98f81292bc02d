/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/sequences.h"

#include <errno.h>
#include <linux/rseq.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/peek.h"

/* Does what the kernel would do when the thread continues: if it was stopped inside the sequence
 * that is described at `descriptor`, it goes on in the abort handler. */
static int abort_sequence(pid_t thread, uint64_t descriptor)
{
    const size_t counter = offsetof(struct user_regs_struct, rip);
    uint64_t start = 0, length = 0, handler = 0, now = 0;
    int r = peek_word(thread, descriptor + offsetof(struct rseq_cs, start_ip), &start);

    if (r == 0)
        r = peek_word(thread, descriptor + offsetof(struct rseq_cs, post_commit_offset), &length);
    if (r == 0)
        r = peek_word(thread, descriptor + offsetof(struct rseq_cs, abort_ip), &handler);
    if (r < 0)
        return r;
    if (syscall(SYS_ptrace, PTRACE_PEEKUSER, thread, counter, &now) < 0)
        return -errno;
    if (now - start >= length)
        return 0;
    return syscall(SYS_ptrace, PTRACE_POKEUSER, thread, counter, handler) < 0 ? -errno : 0;
}

int sequences_before_request(long request, pid_t thread)
{
    uint64_t field, descriptor = 0;
    int r;

    /* CRIU begins its work in a thread with this request, and reads the registers after it. */
    if (request != PTRACE_GETSIGMASK || !getenv(INSIDE_SAVES_VARIABLE))
        return 0;
    /* Where the kernel does not show sequences, CRIU refuses a thread that can have one. */
    r = peek_sequence(thread, &field, &descriptor);
    if (r < 0 || !field)
        return r;
    r = abort_sequence(thread, descriptor);
    if (r < 0)
        return r;
    return syscall(SYS_ptrace, PTRACE_POKEDATA, thread, field, 0UL) < 0 ? -errno : 0;
}
