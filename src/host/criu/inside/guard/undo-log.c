/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/guard/undo-log.h"

#include <elf.h>
#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/peek.h"

enum { GUARD_SECONDS = 30 };

static struct undo_log *undo_log; /* NULL: there is no guard */

struct undo_log *undo_log_get(void)
{
    return undo_log;
}

void undo_log_take_over(struct undo_log *log)
{
    undo_log = log;
}

void undo_log_begin(int fd)
{
    const struct timespec timeout = {.tv_sec = GUARD_SECONDS};
    void *memory = mmap(NULL, sizeof *undo_log, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    long r = 0;

    if (memory == MAP_FAILED)
        return;
    undo_log = memory;
    __atomic_store_n(&undo_log->criu, (uint32_t)syscall(SYS_gettid), __ATOMIC_SEQ_CST);
    (void)syscall(SYS_futex, &undo_log->criu, FUTEX_WAKE, INT_MAX, NULL, NULL, 0);
    while (__atomic_load_n(&undo_log->guarded, __ATOMIC_SEQ_CST) == GUARD_AWAITED &&
           (r == 0 || errno != ETIMEDOUT))
        r = syscall(SYS_futex, &undo_log->guarded, FUTEX_WAIT, GUARD_AWAITED, &timeout, NULL, 0);
    /* A debugger or strace(1) may trace CRIU already. */
    if (undo_log->guarded != GUARD_TRACES && print_on_level)
        print_on_level(2, "Warn  (stasis): can't guard the processes: if this CRIU is killed, they "
                          "may be lost\n");
}

static long read_register_set(pid_t thread, unsigned long set, void *data, size_t size)
{
    struct iovec buffer = {.iov_base = data, .iov_len = size};

    return syscall(SYS_ptrace, PTRACE_GETREGSET, thread, set, &buffer) < 0 ? -1
                                                                           : (long)buffer.iov_len;
}

void undo_log_add_thread(pid_t thread)
{
    long registers, state;

    if (!undo_log || undo_log->thread == thread)
        return;
    /* CRIU can be killed between any two of these lines. So the thread is entered last, when its
     * record is complete. */
    __atomic_store_n(&undo_log->thread, 0, __ATOMIC_SEQ_CST);
    registers =
        read_register_set(thread, NT_PRSTATUS, undo_log->registers, sizeof undo_log->registers);
    state = read_register_set(thread, UNDO_LOG_STATE_SET, undo_log->state, sizeof undo_log->state);
    if (registers < 0 || state < 0 ||
        syscall(SYS_ptrace, PTRACE_GETSIGMASK, thread, sizeof undo_log->blocked,
                &undo_log->blocked) < 0)
        return;
    undo_log->registers_length = (uint64_t)registers;
    undo_log->state_length = (uint64_t)state;
    /* The kernel clears the pointer to the restartable sequence when the thread runs elsewhere. */
    (void)peek_sequence(thread, &undo_log->sequence_field, &undo_log->sequence);
    __atomic_store_n(&undo_log->thread, thread, __ATOMIC_SEQ_CST);
}

void undo_log_remove_thread(pid_t thread)
{
    if (undo_log && undo_log->thread == thread)
        __atomic_store_n(&undo_log->thread, 0, __ATOMIC_SEQ_CST);
}

void undo_log_begin_call(uint64_t number)
{
    if (undo_log)
        __atomic_store_n(&undo_log->call, number, __ATOMIC_SEQ_CST);
}

static void add_mapping(struct undo_log *log, uint64_t address, uint64_t length)
{
    uint32_t count = log->mapping_count;

    if (count == UNDO_LOG_MAPPINGS)
        return;
    log->mappings[count].address = address;
    log->mappings[count].length = (length + PAGE - 1) & ~(uint64_t)(PAGE - 1);
    __atomic_store_n(&log->mapping_count, count + 1, __ATOMIC_SEQ_CST);
}

static void remove_mapping(struct undo_log *log, uint64_t address)
{
    uint32_t count = log->mapping_count;

    for (uint32_t i = 0; i < count; i++) {
        if (log->mappings[i].address != address)
            continue;
        /* Both addresses are in the mapping of CRIU's code. The guard must not use them any
         * more. */
        if (log->entry >= address && log->entry < address + log->mappings[i].length)
            log->entry = log->actions = 0;
        log->mappings[i] = log->mappings[count - 1];
        __atomic_store_n(&log->mapping_count, count - 1, __ATOMIC_SEQ_CST);
        return;
    }
}

static void remove_descriptor(struct undo_log *log, int32_t fd)
{
    for (uint32_t i = 0; i < log->descriptor_count; i++) {
        if (log->descriptors[i] == fd)
            log->descriptors[i] = log->descriptors[--log->descriptor_count];
    }
}

void undo_log_add_result(struct undo_log *log, uint64_t first, uint64_t second, int64_t result)
{
    uint64_t number = log->call;

    if (result < 0 && result >= -4095)
        return;
    if (number == SYS_mmap)
        add_mapping(log, (uint64_t)result, second);
    else if (number == SYS_munmap)
        remove_mapping(log, first);
    else if (number == SYS_memfd_create && log->descriptor_count < UNDO_LOG_DESCRIPTORS)
        log->descriptors[log->descriptor_count++] = (int32_t)result;
    else if (number == SYS_close)
        remove_descriptor(log, (int32_t)first);
    __atomic_store_n(&log->call, 0, __ATOMIC_SEQ_CST);
}

void undo_log_end_call(uint64_t first, uint64_t second, int64_t result)
{
    if (!undo_log)
        return;
    undo_log_add_result(undo_log, first, second, result);
    __atomic_store_n(&undo_log->call, 0, __ATOMIC_SEQ_CST);
}

void undo_log_set_companion(uint64_t address)
{
    if (undo_log)
        __atomic_store_n(&undo_log->companion, address, __ATOMIC_SEQ_CST);
}

void undo_log_add_connections(int change)
{
    /* Before CRIU works in a process, it tries this out with sockets of its own, and closes them
     * as they are. */
    if (undo_log && undo_log->process != 0)
        (void)__atomic_add_fetch(&undo_log->connections, (uint32_t)change, __ATOMIC_SEQ_CST);
}

void undo_log_set_table(const char *name)
{
    if (undo_log)
        (void)snprintf(undo_log->table, sizeof undo_log->table, "%s", name);
}

void undo_log_begin_daemon(pid_t thread, uint64_t entry)
{
    undo_log->commands = -1;
    undo_log->entry = entry;
    __atomic_store_n(&undo_log->daemon, thread, __ATOMIC_SEQ_CST);
    undo_log_remove_thread(thread);
}

void undo_log_set_commands(int fd)
{
    if (undo_log)
        __atomic_store_n(&undo_log->commands, fd, __ATOMIC_SEQ_CST);
}

/* What CRIU could not undo in one process must not be undone in the next one. */
static void begin_process(pid_t thread)
{
    if (undo_log->process == thread)
        return;
    undo_log->process = 0;
    undo_log->entry = undo_log->actions = 0;
    undo_log->mapping_count = undo_log->descriptor_count = 0;
    __atomic_store_n(&undo_log->process, thread, __ATOMIC_SEQ_CST);
}

static void add_patch(pid_t thread, uint64_t address)
{
    uint32_t count = undo_log->patch_count;
    uint64_t word;

    for (uint32_t i = 0; i < count; i++) {
        if (undo_log->patches[i].address == address)
            return;
    }
    if (count == UNDO_LOG_PATCHES || peek_word(thread, address, &word) < 0)
        return;
    begin_process(thread); /* CRIU replaces code only in a main thread */
    undo_log->replaced = address;
    undo_log->patch_thread = thread;
    undo_log->patches[count].address = address;
    undo_log->patches[count].original = word;
    __atomic_store_n(&undo_log->patch_count, count + 1, __ATOMIC_SEQ_CST);
}

/* CRIU restores the words one by one. A word with its original value is no change any more. */
static void remove_patch(uint64_t address, uint64_t word)
{
    uint32_t count = undo_log->patch_count;

    for (uint32_t i = 0; i < count; i++) {
        if (undo_log->patches[i].address != address || undo_log->patches[i].original != word)
            continue;
        undo_log->patches[i] = undo_log->patches[count - 1];
        __atomic_store_n(&undo_log->patch_count, count - 1, __ATOMIC_SEQ_CST);
        return;
    }
}

/* A process that was stopped by a signal has to stay stopped. CRIU asks for the reason of the first
 * stop of each thread. */
static void add_stopped(pid_t thread, const siginfo_t *reason)
{
    if (reason->si_code >> 8 == PTRACE_EVENT_STOP && reason->si_signo != SIGTRAP &&
        undo_log->stopped_count < UNDO_LOG_STOPPED)
        undo_log->stopped[undo_log->stopped_count++] = thread;
}

void undo_log_before_request(long request, pid_t thread, const void *address)
{
    if (!undo_log)
        return;
    /* CRIU has stopped the main thread when it changes another thread, or its code. */
    if ((request == PTRACE_SETSIGMASK && thread != undo_log->daemon) ||
        request == PTRACE_POKEDATA || request == PTRACE_POKETEXT)
        __atomic_store_n(&undo_log->daemon, 0, __ATOMIC_SEQ_CST);
    /* CRIU blocks all signals of a thread before it changes its registers, and restores the mask
     * last. So these two requests enclose the changes. */
    if (request == PTRACE_SETSIGMASK && thread != undo_log->daemon)
        undo_log_add_thread(thread);
    else if (request == PTRACE_DETACH)
        undo_log_remove_thread(thread);
    else if (request == PTRACE_POKEDATA || request == PTRACE_POKETEXT)
        add_patch(thread, (uintptr_t)address);
}

void undo_log_after_request(long request, pid_t thread, const void *address, const void *data)
{
    if (!undo_log)
        return;
    if (request == PTRACE_SETSIGMASK &&
        memcmp(data, &undo_log->blocked, sizeof undo_log->blocked) == 0)
        undo_log_remove_thread(thread);
    else if (request == PTRACE_POKEDATA || request == PTRACE_POKETEXT)
        remove_patch((uintptr_t)address, (uintptr_t)data);
    else if (request == PTRACE_GETSIGINFO)
        add_stopped(thread, data);
}
