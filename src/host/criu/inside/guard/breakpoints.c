/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/guard/breakpoints.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/tracee.h"
#include "host/criu/inside/guard/undo-log.h"

enum {
    CODE_32 = 0x23,               /* segment selector of 32-bit code */
    HEAD = 64,                    /* bytes at the begin of CRIU's code that are searched */
    BREAKPOINT_CODE = SI_KERNEL,  /* reason of a stop at the instruction int3 */
    ACTION_RESTORER = 0x04000000, /* SA_RESTORER: the kernel requires a function for the return */
    MASK_SIZE = 8,
    DEBUG_ADDRESS = offsetof(struct user, u_debugreg[0]),
    DEBUG_CONTROL = offsetof(struct user, u_debugreg[7]),
};

static struct {
    pid_t trapped;  /* the next wait4(2) reports that this thread has reached a breakpoint */
    pid_t reported; /* wait4(2) has reported it, and CRIU may ask for the reason */
    pid_t stepped;  /* the thread stops at its next system call instead of a breakpoint */
} breakpoints;

static int report_breakpoint_error(int r, pid_t thread)
{
    if (r < 0 && print_on_level)
        print_on_level(1, "Error (stasis): can't set the action of SIGTRAP, thread %d: %s\n",
                       (int)thread, strerror(-r));
    return r;
}

/* Replaces the action of SIGTRAP. `thread` is a stopped thread of the process that does not run
 * CRIU's code. */
static int replace_trap_action(struct undo_log *log, pid_t thread)
{
    const uint64_t handler = log->entry;
    const uint64_t room = log->room;
    /* The kernel overwrites `original`. If it still equals the replacement, the call was not
     * made. */
    const struct trap_actions actions = {{handler, ACTION_RESTORER, handler, 0},
                                         {handler, ACTION_RESTORER, handler, 0}};
    struct tracee tracee;
    long r = tracee_borrow_another(&tracee, log->entry, thread);

    if (r == -ENOTSUP) /* a 32-bit program */
        return 0;
    if (r == 0)
        r = tracee_write(&tracee, room, &actions, sizeof actions);
    if (r < 0)
        return report_breakpoint_error((int)r, thread);
    __atomic_store_n(&log->actions, room, __ATOMIC_SEQ_CST);
    r = tracee_call(&tracee, SYS_rt_sigaction, SIGTRAP,
                    (long)(room + offsetof(struct trap_actions, replacement)),
                    (long)(room + offsetof(struct trap_actions, original)), MASK_SIZE);
    if (r == 0)
        r = tracee_return(&tracee);
    return report_breakpoint_error((int)r, thread);
}

static int restore_trap_action(struct undo_log *log, pid_t thread)
{
    struct tracee tracee;
    long r = tracee_borrow_another(&tracee, log->entry, thread);

    if (r == 0)
        r = tracee_call(&tracee, SYS_rt_sigaction, SIGTRAP,
                        (long)(log->actions + offsetof(struct trap_actions, original)), 0,
                        MASK_SIZE);
    if (r == 0)
        r = tracee_return(&tracee);
    if (r == 0)
        __atomic_store_n(&log->actions, 0, __ATOMIC_SEQ_CST);
    return report_breakpoint_error((int)r, thread);
}

/* CRIU blocks signals in a thread before it runs its code there. Of the main thread, it runs no
 * code while others run it. It changes the main thread's code when they are done. */
int breakpoints_before_request(long request, pid_t thread)
{
    struct undo_log *log = undo_log_get();

    if (!log || log->entry == 0)
        return 0;
    if (request == PTRACE_SETSIGMASK && thread != log->process && log->actions == 0)
        return replace_trap_action(log, thread);
    if ((request == PTRACE_POKEDATA || request == PTRACE_POKETEXT) && log->actions != 0)
        return restore_trap_action(log, thread);
    return 0;
}

static bool is_patched(const struct undo_log *log, uint64_t address)
{
    for (uint32_t i = 0; i < log->patch_count; i++) {
        if (log->patches[i].address == address)
            return true;
    }
    return false;
}

/* The thread makes one system call, from an instruction that CRIU has put there. */
static long make_injected_call(pid_t thread, struct user_regs_struct *registers)
{
    struct tracee tracee = {.thread = thread};
    bool known = registers->cs != CODE_32; /* 32-bit calls have other numbers */
    int r;

    undo_log_begin_call(known ? registers->rax : 0);
    r = tracee_run_to_syscall_stop(&tracee);
    if (r == 0)
        r = tracee_run_to_syscall_stop(&tracee);
    if (r == 0 && syscall(SYS_ptrace, PTRACE_GETREGS, thread, 0, registers) < 0)
        r = -errno;
    undo_log_end_call(registers->rdi, registers->rsi, r == 0 ? (int64_t)registers->rax : -1);
    if (tracee.was_stopped)
        (void)syscall(SYS_tkill, thread, SIGSTOP);
    if (r < 0) {
        errno = -r;
        return -1;
    }
    breakpoints.trapped = thread;
    return 0;
}

/* The main thread is about to run CRIU's code. Notes where in this code a syscall instruction and
 * some unused memory are: CRIU leaves 128 bytes above the stack free. */
static void note_daemon(struct undo_log *log, pid_t thread,
                        const struct user_regs_struct *registers)
{
    const struct tracee tracee = {.thread = thread};
    const unsigned char instruction[] = {0x0f, 0x05};
    unsigned char head[HEAD];
    const unsigned char *found = NULL;

    if (tracee_read(&tracee, registers->rip, head, sizeof head) == 0)
        found = memmem(head, sizeof head, instruction, sizeof instruction);
    log->room = registers->rsp;
    undo_log_begin_daemon(thread, found ? registers->rip + (uint64_t)(found - head) : 0);
}

static bool replace_continuation(struct undo_log *log, pid_t thread, long *ret)
{
    struct user_regs_struct registers;

    if (breakpoints.stepped == thread) {
        breakpoints.stepped = 0;
        *ret = syscall(SYS_ptrace, PTRACE_SYSCALL, thread, 0, 0);
        return true;
    }
    if (thread != log->process || log->thread != thread ||
        syscall(SYS_ptrace, PTRACE_GETREGS, thread, 0, &registers) < 0)
        return false;
    if (is_patched(log, registers.rip)) {
        *ret = make_injected_call(thread, &registers);
        return true;
    }
    note_daemon(log, thread, &registers);
    return false;
}

bool breakpoints_replace_request(long request, pid_t thread, const void *address, void *data,
                                 long *ret)
{
    const uintptr_t offset = (uintptr_t)address;
    struct undo_log *log = undo_log_get();

    if (!log)
        return false;
    /* The thread has stopped behind a system call, without a signal. CRIU asks for the signal that
     * stopped it, and accepts only that of a breakpoint. */
    if (request == PTRACE_GETSIGINFO && thread == breakpoints.reported) {
        *(siginfo_t *)data = (siginfo_t){.si_signo = SIGTRAP, .si_code = BREAKPOINT_CODE};
        *ret = 0;
        return true;
    }
    /* By the debug registers, CRIU sets a breakpoint at the end of its code. That stop would be a
     * SIGTRAP too. So the registers stay unchanged, and the thread stops at its next system call
     * instead. */
    if (request == PTRACE_POKEUSER && thread == log->daemon &&
        (offset == DEBUG_ADDRESS || offset == DEBUG_CONTROL)) {
        breakpoints.stepped = offset == DEBUG_CONTROL && data ? thread : 0;
        *ret = 0;
        return true;
    }
    if (request == PTRACE_CONT || request == PTRACE_SYSCALL || request == PTRACE_DETACH)
        breakpoints.reported = 0;
    return request == PTRACE_CONT && replace_continuation(log, thread, ret);
}

EXPORTED pid_t wait4(pid_t pid, int *status, int options, struct rusage *usage)
{
    pid_t trapped = breakpoints.trapped;

    if (trapped == 0 || (pid != -1 && pid != trapped))
        return (pid_t)syscall(SYS_wait4, pid, status, options, usage);
    breakpoints.trapped = 0;
    breakpoints.reported = trapped;
    *status = SIGTRAP << 8 | 0x7f; /* stopped by SIGTRAP */
    return trapped;
}
