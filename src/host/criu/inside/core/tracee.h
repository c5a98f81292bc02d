/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes system calls in a thread that CRIU has stopped, for what only the thread itself can ask or
 * change.
 *
 * The thread runs from a syscall instruction that is in its own memory, from one PTRACE_SYSCALL
 * stop to the next. So nothing is written into its code, and it gets no SIGTRAP, which would reset
 * a handler that ignores the signal. All signals are blocked meanwhile. After each call the thread
 * has its registers and signal mask back, so that it can go on even if CRIU ends in between. Its
 * restartable sequence is put back at the end.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include <signal.h>
#include <sys/user.h>

enum { TRACEE_CODE_SIZE = 16 };

struct tracee {
    pid_t thread;
    struct user_regs_struct registers;
    uint64_t blocked; /* the thread's signal mask */
    /* Address of rseq.rseq_cs; 0: the thread is in no restartable sequence. */
    unsigned long sequence_field;
    unsigned long sequence;
    unsigned long entry; /* address of a syscall instruction */
    unsigned long page;  /* page that was mapped for such an instruction; 0: none */
    bool was_stopped;    /* a SIGSTOP has arrived, and is sent again at the end */
    sigset_t own_blocked;
};

/* Prepares a thread for system calls. It has to be in a ptrace-stop of the calling thread, traced
 * with PTRACE_O_TRACESYSGOOD. If that stop has interrupted a system call, the caller has to restart
 * the call, as CRIU does. `proc`: a descriptor of the /proc in which the thread has this id.
 * Returns 0 or a negative errno; -ENOTSUP: a 32-bit program. */
int tracee_borrow(struct tracee *tracee, int proc, pid_t thread);

/* The same for another thread of a process. `entry`: the syscall instruction that was found for the
 * first thread. */
int tracee_borrow_another(struct tracee *tracee, unsigned long entry, pid_t thread);

/* Makes a system call with four arguments. Returns what the kernel returns: a negative errno on
 * failure. */
long tracee_call(struct tracee *tracee, long number, long a, long b, long c, long d);

/* Writes `size` bytes, a multiple of 8, to the thread's memory, whatever its protection. Reads
 * them. Both return 0 or a negative errno. */
int tracee_write(const struct tracee *tracee, unsigned long address, const void *data, size_t size);
int tracee_read(const struct tracee *tracee, unsigned long address, void *data, size_t size);

/* Lets the thread run until it enters or leaves a system call. Signals stay pending. Returns 0 or a
 * negative errno. */
int tracee_run_to_syscall_stop(struct tracee *tracee);

/* Maps memory that is filled with zeros. `protection`: of mmap(2). Returns the address, or 0 on
 * failure. */
unsigned long tracee_map(struct tracee *tracee, size_t size, int protection);
/* Maps private memory at a free address. `flags`: more flags of mmap(2). Returns 0 or a negative
 * errno. */
int tracee_map_at(struct tracee *tracee, unsigned long address, size_t size, int protection,
                  int flags);
void tracee_unmap(struct tracee *tracee, unsigned long address, size_t size);

/* Loads the state components of `mask` by the instruction XRSTOR, from the XSAVE area at `area`
 * (standard format, aligned to 64 bytes). `code`: address of TRACEE_CODE_SIZE executable bytes.
 * Returns 0 or a negative errno. */
int tracee_load_state(struct tracee *tracee, unsigned long area, unsigned long code, uint64_t mask);

/* Maps a page with a syscall instruction, and uses it from now on. For callers that replace the
 * code in which the first instruction was found. Returns 0 or a negative errno. */
int tracee_leave_code(struct tracee *tracee);

/* Puts the thread back into the state in which it was borrowed. Call it after each successful
 * tracee_borrow(). Returns 0 or a negative errno. */
int tracee_return(struct tracee *tracee);
