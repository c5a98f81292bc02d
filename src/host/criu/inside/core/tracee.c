/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/tracee.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "host/criu/inside/guard/undo-log.h"

enum {
    CODE_64 = 0x33,             /* segment selector of 64-bit code */
    SYSCALL_STOP = 0x80,        /* bit that PTRACE_O_TRACESYSGOOD adds to SIGTRAP */
    STOPS_MAXIMUM = 64,         /* other stops that are passed while waiting for one */
    SEARCHED_MAXIMUM = 1 << 24, /* bytes of one mapping that are searched */
};

/* Calls ptrace(2) directly. The C library's function is replaced by this library (ptrace.c), which
 * would take these requests for CRIU's. */
static int ptrace_request(long request, pid_t thread, unsigned long address, unsigned long data)
{
    return syscall(SYS_ptrace, request, thread, address, data) < 0 ? -errno : 0;
}

static int set_registers(const struct tracee *tracee, const struct user_regs_struct *registers)
{
    return ptrace_request(PTRACE_SETREGS, tracee->thread, 0, (unsigned long)registers);
}

int tracee_read(const struct tracee *tracee, unsigned long address, void *data, size_t size)
{
    struct iovec to = {.iov_base = data, .iov_len = size};
    struct iovec from = {.iov_base = (void *)address, .iov_len = size};
    long n = syscall(SYS_process_vm_readv, tracee->thread, &to, 1UL, &from, 1UL, 0UL);

    if (n < 0)
        return -errno;
    return (size_t)n == size ? 0 : -EFAULT;
}

int tracee_write(const struct tracee *tracee, unsigned long address, const void *data, size_t size)
{
    int r = 0;

    /* ptrace(2) also writes to memory that is mapped read-only, such as code. process_vm_writev(2)
     * does not. */
    for (size_t i = 0; r == 0 && i < size; i += sizeof(unsigned long)) {
        unsigned long word;

        memcpy(&word, (const char *)data + i, sizeof word);
        r = ptrace_request(PTRACE_POKEDATA, tracee->thread, address + i, word);
    }
    return r;
}

/* Searches a mapping for the bytes 0f 05, the syscall instruction. They may be a part of other
 * instructions. */
static unsigned long search_mapping(const struct tracee *tracee, unsigned long start,
                                    unsigned long end)
{
    static const unsigned char instruction[] = {0x0f, 0x05};
    unsigned char page[PAGE];

    if (end - start > SEARCHED_MAXIMUM)
        end = start + SEARCHED_MAXIMUM;
    for (; start < end; start += PAGE) {
        const unsigned char *found;

        if (tracee_read(tracee, start, page, sizeof page) < 0)
            return 0;
        found = memmem(page, sizeof page, instruction, sizeof instruction);
        if (found)
            return start + (unsigned long)(found - page);
    }
    return 0;
}

/* Searches the private executable mappings of the process. */
static int find_syscall_instruction(struct tracee *tracee, int proc)
{
    char path[32], line[8192];
    FILE *maps;
    int fd;

    (void)snprintf(path, sizeof path, "%d/maps", (int)tracee->thread);
    fd = openat(proc, path, O_RDONLY | O_CLOEXEC);
    maps = fd < 0 ? NULL : fdopen(fd, "re");
    if (!maps)
        return -errno;
    while (!tracee->entry && fgets(line, sizeof line, maps)) {
        /* "START-END rwxp ..." (proc_pid_maps(5)) */
        char *rest;
        unsigned long start = strtoul(line, &rest, 16);
        unsigned long end = *rest == '-' ? strtoul(rest + 1, &rest, 16) : 0;

        /* In a shared mapping ("s"), another process could change the instruction. */
        if (end > start && strncmp(rest, " r", 2) == 0 && rest[2] && rest[3] == 'x' &&
            rest[4] == 'p')
            tracee->entry = search_mapping(tracee, start, end);
    }
    (void)fclose(maps);
    return tracee->entry ? 0 : -ENOEXEC;
}

/* Notes the restartable sequence (rseq(2)) in which the thread was stopped. */
static void keep_sequence(struct tracee *tracee)
{
    struct __ptrace_rseq_configuration configuration = {0};
    const unsigned long offset = 8; /* of rseq_cs in struct rseq (linux/rseq.h) */

    if (syscall(SYS_ptrace, PTRACE_GET_RSEQ_CONFIGURATION, tracee->thread, sizeof configuration,
                &configuration) < 0 ||
        !configuration.rseq_abi_pointer)
        return;
    /* The thread runs elsewhere for its system calls, and the kernel then clears the pointer to the
     * sequence. */
    tracee->sequence_field = configuration.rseq_abi_pointer + offset;
    if (tracee_read(tracee, tracee->sequence_field, &tracee->sequence, sizeof tracee->sequence) <
            0 ||
        !tracee->sequence)
        tracee->sequence_field = 0;
}

static int begin_borrowing(struct tracee *tracee, int proc)
{
    pid_t thread = tracee->thread;
    sigset_t child;
    int r = ptrace_request(PTRACE_GETREGS, thread, 0, (unsigned long)&tracee->registers);

    /* A 32-bit program makes system calls with other numbers and registers. */
    if (r == 0 && tracee->registers.cs != CODE_64)
        r = -ENOTSUP;
    if (r == 0 && !tracee->entry)
        r = find_syscall_instruction(tracee, proc);
    if (r == 0)
        r = ptrace_request(PTRACE_GETSIGMASK, thread, sizeof tracee->blocked,
                           (unsigned long)&tracee->blocked);
    if (r < 0)
        return r;
    keep_sequence(tracee);
    /* CRIU's handler of SIGCHLD treats a stop that it does not expect as an error. */
    (void)sigemptyset(&child);
    (void)sigaddset(&child, SIGCHLD);
    (void)sigprocmask(SIG_BLOCK, &child, &tracee->own_blocked);
    return 0;
}

int tracee_borrow(struct tracee *tracee, int proc, pid_t thread)
{
    *tracee = (struct tracee){.thread = thread};
    return begin_borrowing(tracee, proc);
}

int tracee_borrow_another(struct tracee *tracee, unsigned long entry, pid_t thread)
{
    *tracee = (struct tracee){.thread = thread, .entry = entry};
    return begin_borrowing(tracee, -1);
}

int tracee_run_to_syscall_stop(struct tracee *tracee)
{
    for (int i = 0; i < STOPS_MAXIMUM; i++) {
        int status = 0, r = ptrace_request(PTRACE_SYSCALL, tracee->thread, 0, 0);

        if (r < 0)
            return r;
        while (syscall(SYS_wait4, tracee->thread, &status, __WALL, NULL) < 0) {
            if (errno != EINTR)
                return -errno;
        }
        if (!WIFSTOPPED(status))
            return -ESRCH;
        if (status >> 16) /* a ptrace event, such as the end of a stop of the whole process */
            continue;
        if (WSTOPSIG(status) == (SIGTRAP | SYSCALL_STOP))
            return 0;
        /* SIGSTOP can't be blocked. Any other signal is a fault that the thread has caused. */
        if (WSTOPSIG(status) != SIGSTOP)
            return -EFAULT;
        tracee->was_stopped = true;
    }
    return -EBUSY;
}

/* Checks at the entry to a system call that it is the intended one, and replaces any other by an
 * invalid one. */
static int check_call(struct tracee *tracee, unsigned long number,
                      const struct user_regs_struct *wanted)
{
    struct user_regs_struct now;
    int r = ptrace_request(PTRACE_GETREGS, tracee->thread, 0, (unsigned long)&now);

    if (r < 0)
        return r;
    /* CRIU has suspended the thread's seccomp filters, and other processes may be able to write to
     * the memory from which the thread runs. */
    if (now.orig_rax == number && now.cs == CODE_64 &&
        (!wanted || (now.rdi == wanted->rdi && now.rsi == wanted->rsi && now.rdx == wanted->rdx &&
                     now.r10 == wanted->r10 && now.r8 == wanted->r8 && now.r9 == wanted->r9)))
        return 0;
    now.orig_rax = ~0UL;
    (void)set_registers(tracee, &now);
    return -EPERM;
}

static int set_mask(const struct tracee *tracee, uint64_t blocked)
{
    return ptrace_request(PTRACE_SETSIGMASK, tracee->thread, sizeof blocked,
                          (unsigned long)&blocked);
}

/* Runs the thread with these registers until it has completed one system call, and then restores
 * its state. The call has to be `number`; with `wanted` it must have these arguments, too. Returns
 * the result of the call. */
static long run_to_system_call(struct tracee *tracee, struct user_regs_struct *registers,
                               unsigned long number, const struct user_regs_struct *wanted)
{
    int r, returned;

    /* If CRIU is killed from here on, its guard restores the thread. */
    undo_log_add_thread(tracee->thread);
    undo_log_begin_call(number);
    /* A signal handler would run code of the program in between. */
    r = set_mask(tracee, ~0ULL);
    registers->orig_rax = ~0UL; /* the kernel must not restart an interrupted system call */
    if (r == 0)
        r = set_registers(tracee, registers);
    if (r == 0)
        r = tracee_run_to_syscall_stop(tracee);
    if (r == 0)
        r = check_call(tracee, number, wanted);
    if (r == 0)
        r = tracee_run_to_syscall_stop(tracee);
    if (r == 0)
        r = ptrace_request(PTRACE_GETREGS, tracee->thread, 0, (unsigned long)registers);
    undo_log_end_call(registers->rdi, registers->rsi, r == 0 ? (long)registers->rax : -1);
    /* The thread gets its state back even after an error. */
    returned = set_registers(tracee, &tracee->registers);
    if (returned == 0)
        returned = set_mask(tracee, tracee->blocked);
    undo_log_remove_thread(tracee->thread);
    if (r == 0)
        r = returned;
    return r < 0 ? r : (long)registers->rax;
}

static long call_with_arguments(struct tracee *tracee, long number, const long arguments[6])
{
    struct user_regs_struct registers = tracee->registers, wanted;

    registers.rip = tracee->entry;
    registers.rax = (unsigned long)number;
    registers.rdi = (unsigned long)arguments[0];
    registers.rsi = (unsigned long)arguments[1];
    registers.rdx = (unsigned long)arguments[2];
    registers.r10 = (unsigned long)arguments[3];
    registers.r8 = (unsigned long)arguments[4];
    registers.r9 = (unsigned long)arguments[5];
    wanted = registers;
    return run_to_system_call(tracee, &registers, (unsigned long)number, &wanted);
}

long tracee_call(struct tracee *tracee, long number, long a, long b, long c, long d)
{
    return call_with_arguments(tracee, number, (long[6]){a, b, c, d});
}

unsigned long tracee_map(struct tracee *tracee, size_t size, int protection)
{
    long address = call_with_arguments(
        tracee, SYS_mmap, (long[6]){0, (long)size, protection, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0});

    return address < 0 && address >= -4095 ? 0 : (unsigned long)address;
}

int tracee_map_at(struct tracee *tracee, unsigned long address, size_t size, int protection,
                  int flags)
{
    flags |= MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
    long r = call_with_arguments(tracee, SYS_mmap,
                                 (long[6]){(long)address, (long)size, protection, flags, -1, 0});

    return r < 0 && r >= -4095 ? (int)r : 0;
}

void tracee_unmap(struct tracee *tracee, unsigned long address, size_t size)
{
    (void)tracee_call(tracee, SYS_munmap, (long)address, (long)size, 0, 0);
}

int tracee_load_state(struct tracee *tracee, unsigned long area, unsigned long code, uint64_t mask)
{
    static const unsigned char instructions[TRACEE_CODE_SIZE] = {
        0x48, 0x0f,       0xae, 0x2f,    /* xrstor64 (%rdi) */
        0xb8, SYS_getpid, 0,    0,    0, /* mov $SYS_getpid, %eax */
        0x0f, 0x05,                      /* syscall: here it stops */
    };
    struct user_regs_struct registers = tracee->registers;
    long r = tracee_write(tracee, code, instructions, sizeof instructions);

    if (r < 0)
        return (int)r;
    registers.rip = code;
    registers.rdi = area;
    /* XRSTOR takes the mask of the components to load from EDX:EAX. */
    registers.rax = mask & 0xffffffff;
    registers.rdx = mask >> 32;
    r = run_to_system_call(tracee, &registers, SYS_getpid, NULL);
    return r < 0 ? (int)r : 0;
}

int tracee_leave_code(struct tracee *tracee)
{
    static const unsigned char instruction[sizeof(long)] = {0x0f, 0x05}; /* syscall */
    int r;

    /* Not writable: PR_SET_MDWE denies a process memory that is writable and executable. ptrace(2)
     * writes to it all the same. */
    tracee->page = tracee_map(tracee, PAGE, PROT_READ | PROT_EXEC);
    if (!tracee->page)
        return -ENOMEM;
    r = tracee_write(tracee, tracee->page, instruction, sizeof instruction);
    if (r == 0)
        tracee->entry = tracee->page;
    return r;
}

int tracee_return(struct tracee *tracee)
{
    int r;

    if (tracee->page)
        tracee_unmap(tracee, tracee->page, PAGE);
    r = set_registers(tracee, &tracee->registers);
    if (r == 0 && tracee->sequence_field)
        r = tracee_write(tracee, tracee->sequence_field, &tracee->sequence,
                         sizeof tracee->sequence);
    /* tracee_run_to_syscall_stop() has suppressed this signal, so that the thread could run. */
    if (r == 0 && tracee->was_stopped)
        (void)syscall(SYS_tkill, tracee->thread, SIGSTOP);
    (void)sigprocmask(SIG_SETMASK, &tracee->own_blocked, NULL);
    return r;
}
