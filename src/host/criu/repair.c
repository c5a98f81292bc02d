/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/repair.h"

#include <elf.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/proc/connection-filter.h"
#include "base/proc/file-limit.h"
#include "base/proc/firewall.h"
#include "host/criu/inside/core/tracee.h"
#include "host/criu/inside/guard/undo-log.h"

enum {
    SEIZE_SECONDS = 10,
    RETURN_SECONDS = 30,
    SYSCALL_STOP_BIT = 0x80, /* of PTRACE_O_TRACESYSGOOD */
    DESCRIPTORS = 4096,      /* CRIU's pipes and sockets have lower numbers */
    CONNECTIONS = 65536,     /* and its copies of saved sockets these */
};

/* Waits for the stop that PTRACE_INTERRUPT causes. Signals that arrive before are for the
 * program. */
static int await_interruption(pid_t thread)
{
    for (;;) {
        int status;

        if (waitpid(thread, &status, __WALL) < 0) {
            if (errno != EINTR)
                return -errno;
            continue;
        }
        if (!WIFSTOPPED(status))
            return -ESRCH;
        if (status >> 16 == PTRACE_EVENT_STOP)
            return 0;
        /* A thread that CRIU has left at the end of a system call may report that stop to us. It is
         * no signal, and like each stop it has used up the interruption. */
        if (WSTOPSIG(status) == (SIGTRAP | SYSCALL_STOP_BIT)) {
            status = 0;
            (void)ptrace(PTRACE_INTERRUPT, thread, NULL, NULL);
        }
        if (ptrace(PTRACE_CONT, thread, NULL, (long)WSTOPSIG(status)) < 0)
            return -errno;
    }
}

/* Traces a thread and stops it. The kernel refuses that while somebody else traces the thread, such
 * as strace(1). The thread's seccomp filters are suspended, as CRIU does, because the thread may
 * have to make system calls for the repair. */
static int seize_thread(pid_t thread)
{
    const long options = PTRACE_O_TRACESYSGOOD;
    uint64_t begun = clock_now_usec();

    while (ptrace(PTRACE_SEIZE, thread, NULL, options | PTRACE_O_SUSPEND_SECCOMP) < 0 &&
           (errno != EINVAL || ptrace(PTRACE_SEIZE, thread, NULL, options) < 0)) {
        if (errno != EPERM || clock_seconds_since(begun) > SEIZE_SECONDS)
            return -errno;
        (void)usleep(100);
    }
    if (ptrace(PTRACE_INTERRUPT, thread, NULL, NULL) < 0)
        return -errno;
    return await_interruption(thread);
}

/* CRIU runs its own code in a thread: it replaces the registers and blocks all signals. That code
 * also uses the vector registers, which are a register set of their own for ptrace(2). */
static void restore_thread(struct undo_log *log, pid_t thread)
{
    struct iovec registers = {.iov_base = (void *)(uintptr_t)log->registers,
                              .iov_len = log->registers_length};
    struct iovec state = {.iov_base = (void *)(uintptr_t)log->state, .iov_len = log->state_length};

    (void)ptrace(PTRACE_SETREGSET, thread, UNDO_LOG_STATE_SET, &state);
    (void)ptrace(PTRACE_SETREGSET, thread, NT_PRSTATUS, &registers);
    (void)ptrace(PTRACE_SETSIGMASK, thread, sizeof log->blocked, &log->blocked);
    if (log->sequence_field)
        (void)ptrace(PTRACE_POKEDATA, thread, log->sequence_field, log->sequence);
    undo_log_remove_thread(thread);
}

/* ptrace(2) also writes to code, which is mapped read-only. */
static void restore_code(struct undo_log *log, pid_t thread)
{
    for (; log->patch_count > 0; log->patch_count--) {
        uint32_t last = log->patch_count - 1;

        (void)ptrace(PTRACE_POKEDATA, thread, log->patches[last].address,
                     log->patches[last].original);
    }
}

/* A signal had stopped the thread, and with it the whole process, before CRIU came. */
static bool was_stopped(const struct undo_log *log, pid_t thread)
{
    for (uint32_t i = 0; i < log->stopped_count; i++) {
        if (log->stopped[i] == thread)
            return true;
    }
    return false;
}

static bool has_leftovers(const struct undo_log *log)
{
    return log->mapping_count > 0 || log->descriptor_count > 0 || log->actions != 0;
}

/* Connections of a source that ends stay as they are until a restore continues them. */
static bool has_connections(const struct undo_log *log)
{
    return !log->source_ends && (log->connections > 0 || log->table[0]);
}

bool repair_is_needed(const struct undo_log *log)
{
    return log->thread != 0 || log->patch_count > 0 || log->daemon > 0 || log->companion ||
           log->halted != 0 || has_leftovers(log) || has_connections(log);
}

/* A system call that the thread was making for CRIU has made something that is not in the log. */
static void add_last_call(struct undo_log *log, pid_t thread)
{
    struct user_regs_struct registers;

    if (log->call != 0 && ptrace(PTRACE_GETREGS, thread, NULL, &registers) == 0 &&
        registers.orig_rax == log->call)
        undo_log_add_result(log, registers.rdi, registers.rsi, (int64_t)registers.rax);
}

static void restore_trap_action(const struct undo_log *log, struct tracee *tracee)
{
    struct trap_actions actions;

    if (tracee_read(tracee, log->actions, &actions, sizeof actions) == 0 &&
        memcmp(actions.original, actions.replacement, sizeof actions.original) != 0)
        (void)tracee_call(tracee, SYS_rt_sigaction, SIGTRAP,
                          (long)(log->actions + offsetof(struct trap_actions, original)), 0,
                          sizeof(uint64_t));
}

/* Puts a syscall instruction in the place where CRIU would have put one. */
static int replace_code(struct undo_log *log, const struct tracee *tracee)
{
    const unsigned char instruction[sizeof(uint64_t)] = {0x0f, 0x05}; /* syscall */

    if (tracee_read(tracee, log->replaced, &log->patches[0].original, sizeof(uint64_t)) < 0)
        return -EFAULT;
    log->patches[0].address = log->replaced;
    log->patch_thread = tracee->thread;
    __atomic_store_n(&log->patch_count, 1, __ATOMIC_SEQ_CST);
    return tracee_write(tracee, log->replaced, instruction, sizeof instruction);
}

/*
 * Removes what CRIU has left in the process: the thread makes the system calls for that. It uses
 * the syscall instruction in CRIU's code, which may be unmapped last: the thread stops behind the
 * call. If CRIU's code is not there yet, an instruction takes the place of the program's code for a
 * moment, as CRIU does it.
 */
static void remove_leftovers(struct undo_log *log, pid_t thread)
{
    struct tracee tracee;

    if (tracee_borrow_another(&tracee, log->entry ? log->entry : log->replaced, thread) < 0 ||
        (!log->entry && replace_code(log, &tracee) < 0))
        return;
    if (log->actions)
        restore_trap_action(log, &tracee);
    /* Each successful call removes an entry from the log. The last one takes its place. */
    for (uint32_t i = log->descriptor_count; i-- > 0;)
        (void)tracee_call(&tracee, SYS_close, log->descriptors[i], 0, 0, 0);
    for (uint32_t pass = 0; pass < 2; pass++) {
        for (uint32_t i = log->mapping_count; i-- > 0;) {
            uint64_t start = log->mappings[i].address, length = log->mappings[i].length;
            bool last = tracee.entry >= start && tracee.entry < start + length;

            if (last == (pass == 1))
                tracee_unmap(&tracee, start, length);
        }
    }
    restore_code(log, thread);
    (void)tracee_return(&tracee);
    /* The thread may have been interrupted in a system call. The kernel restarts it only when the
     * thread comes from such a stop. */
    if (ptrace(PTRACE_INTERRUPT, thread, NULL, NULL) == 0 &&
        ptrace(PTRACE_CONT, thread, NULL, NULL) == 0)
        (void)await_interruption(thread);
}

static bool is_in_criu_code(const struct undo_log *log, pid_t thread)
{
    struct user_regs_struct registers;

    /* The log lists the mappings that CRIU has added to the process. A thread whose instruction
     * pointer is in one of them has not returned to its own code. */
    if (ptrace(PTRACE_GETREGS, thread, NULL, &registers) < 0)
        return false;
    for (uint32_t i = 0; i < log->mapping_count; i++) {
        if (registers.rip >= log->mappings[i].address &&
            registers.rip < log->mappings[i].address + log->mappings[i].length)
            return true;
    }
    return false;
}

/* `thread` was sent a SIGSTOP before CRIU released it, so the whole process is stopped. */
static void repair_stopped(struct undo_log *log, pid_t thread, bool removes)
{
    if (seize_thread(thread) == 0) {
        add_last_call(log, thread);
        restore_code(log, thread);
        if (log->thread == thread)
            restore_thread(log, thread);
        if (removes)
            remove_leftovers(log, thread);
        (void)ptrace(PTRACE_DETACH, thread, NULL, NULL);
    } else if (log->thread == thread || log->patch_count > 0) {
        return; /* it would crash, so it stays stopped */
    }
    /* A process that a user had stopped before the checkpoint stays stopped. */
    if (!was_stopped(log, thread))
        (void)syscall(SYS_tkill, thread, SIGCONT);
    log->halted = 0;
}

/* A companion makes a few system calls and ends, and the kernel then clears the word. Returns false
 * if it still runs: on a busy machine it may have to wait long for a processor, and in a stopped
 * process for SIGCONT. */
static bool companion_ends(const struct undo_log *log)
{
    uint64_t begun = clock_now_usec(), word = 0;
    const struct iovec to = {.iov_base = &word, .iov_len = sizeof word};
    const struct iovec from = {.iov_base = (void *)(uintptr_t)log->companion,
                               .iov_len = sizeof word};

    while (process_vm_readv(log->process, &to, 1, &from, 1, 0) > 0 && word != 0) {
        if (clock_seconds_since(begun) > RETURN_SECONDS)
            return false;
        clock_sleep_msec(1);
    }
    return true;
}

/* The main thread returns to the program by itself, because the socket for CRIU's commands is
 * closed. Then CRIU's code can be removed. */
static void repair_running(struct undo_log *log, pid_t thread)
{
    uint64_t begun = clock_now_usec();
    int r = seize_thread(thread);

    while (r == 0 && is_in_criu_code(log, thread) && clock_seconds_since(begun) < RETURN_SECONDS) {
        (void)ptrace(PTRACE_CONT, thread, NULL, NULL);
        (void)usleep(200);
        (void)ptrace(PTRACE_INTERRUPT, thread, NULL, NULL);
        r = await_interruption(thread);
    }
    if (r < 0)
        return;
    if (!is_in_criu_code(log, thread))
        remove_leftovers(log, thread);
    (void)ptrace(PTRACE_DETACH, thread, NULL, NULL);
}

/*
 * Keeps copies of all descriptors of CRIU until the guard ends. CRIU's code in the main thread
 * writes to pipes and to the socket for CRIU's commands. If nobody could read there, it would get
 * SIGPIPE, which ends the process. Returns the copy of that socket, or -1. `owner`: CRIU, or the
 * guard that has copied them before.
 */
static int keep_descriptors(pid_t owner, int commands)
{
    CLEANUP(close_fd) int process = (int)syscall(SYS_pidfd_open, owner, 0);
    int kept = -1;

    (void)file_limit_raise();
    for (int fd = 0; process >= 0 && fd < DESCRIPTORS; fd++) {
        int copy = (int)syscall(SYS_pidfd_getfd, process, fd, 0);

        if (fd == commands)
            kept = copy;
    }
    return kept;
}

/*
 * CRIU takes connections out of the kernel's hands to read them, and blocks their packets. If it is
 * killed, both would stay, and the processes would wait for ever. `criu` still has its copies of
 * the sockets.
 */
static void resume_connections(struct undo_log *log, pid_t criu)
{
    const int off = 0, reuse = 1;
    CLEANUP(close_fd) int process = -1;

    if (!has_connections(log))
        return;
    if (log->connections > 0)
        process = (int)syscall(SYS_pidfd_open, criu, 0);
    for (int fd = 0; process >= 0 && fd < CONNECTIONS; fd++) {
        CLEANUP(close_fd) int copy = (int)syscall(SYS_pidfd_getfd, process, fd, 0);
        int repair = 0;
        socklen_t length = sizeof repair;

        if (copy < 0 || getsockopt(copy, IPPROTO_TCP, TCP_REPAIR, &repair, &length) < 0 || !repair)
            continue;
        (void)connection_filter_replace(copy, CONNECTION_FILTER_NONE);
        (void)setsockopt(copy, IPPROTO_TCP, TCP_REPAIR, &off, sizeof off);
        /* The line above clears this option, which servers set and their connections inherit. */
        (void)setsockopt(copy, SOL_SOCKET, SO_REUSEADDR, &reuse, sizeof reuse);
    }
    log->connections = 0;
    if (log->table[0])
        firewall_unblock(log->table);
    log->table[0] = 0;
}

/* Chooses the thread that must not run on as it is, or 0. */
static pid_t find_thread_to_stop(const struct undo_log *log, bool runs)
{
    if (log->thread != 0)
        return log->thread;
    if (log->patch_count > 0)
        return log->patch_thread;
    return !runs && has_leftovers(log) ? log->process : log->halted;
}

/* The kernel releases threads at the very end of the process that traces them, after it has closed
 * its files. That takes long if they are on a slow network file system. */
static void await_end(int process)
{
    if (process >= 0)
        (void)fd_wait(process, POLLIN, -1);
}

void repair_processes(struct undo_log *log, pid_t tracee)
{
    bool again = log->guarded == GUARD_REPAIRS; /* another guard has begun */
    pid_t owner = again ? tracee : (pid_t)log->criu, daemon = log->daemon, thread;
    bool runs = daemon > 0 || log->companion;
    int commands = again ? log->kept_commands : log->commands;
    CLEANUP(close_fd) int criu = (int)syscall(SYS_pidfd_open, (pid_t)log->criu, 0);
    CLEANUP(close_fd) int ending = (int)syscall(SYS_pidfd_open, tracee, 0);

    if (!again)
        resume_connections(log, owner);
    undo_log_take_over(log);
    /* Before that socket exists, the main thread waits for CRIU to accept its connection. It has to
     * see that CRIU does not listen any more. */
    commands = daemon > 0 && commands >= 0 ? keep_descriptors(owner, commands) : -1;
    log->kept_commands = commands;
    thread = find_thread_to_stop(log, runs);
    /* The thread stops as soon as the kernel releases it from CRIU, before it runs an
     * instruction. */
    log->halted = thread;
    if (thread > 0)
        (void)syscall(SYS_tkill, thread, SIGSTOP);
    __atomic_store_n(&log->guarded, GUARD_REPAIRS, __ATOMIC_SEQ_CST);
    (void)ptrace(PTRACE_CONT, tracee, NULL, NULL);
    /* The first guard was killed, and CRIU may only be stopped. It has to end, because a thread can
     * have only one tracer. */
    if (criu >= 0 && !again && tracee != owner)
        (void)syscall(SYS_pidfd_send_signal, criu, SIGKILL, NULL, 0);
    await_end(criu);
    await_end(ending);
    if (thread > 0)
        repair_stopped(log, thread, !runs);
    if (commands >= 0)
        (void)shutdown(commands, SHUT_WR); /* the end of the commands */
    /* Memory that stays is harmless. A thread whose code is gone would end the process. */
    if (runs && (!log->companion || companion_ends(log)))
        repair_running(log, daemon > 0 ? daemon : log->process);
    __atomic_store_n(&log->guarded, GUARD_DONE, __ATOMIC_SEQ_CST);
}
