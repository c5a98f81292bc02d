/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The BPF programs of a trace (trace.h), for x86-64. They only observe: no system call waits for
 * them, or fails. Another task may interrupt them and run them too, so they keep an event on their
 * stack or in the ring, never in memory of the processor.
 */
#include <linux/bpf.h>
#include <linux/errno.h>
#include <linux/limits.h>
#include <linux/magic.h>
#include <linux/sched.h>
#include <linux/stat.h>

#include <bpf/bpf_core_read.h>
#include <bpf/bpf_helpers.h>

#include "host/reads/trace-events.h"

/* The kernel lets only such programs read memory. So these may also be used under GPL-2.0. */
char licence[] SEC("license") = "GPL";

struct in6_addr {
    uint64_t high, low;
};

/* What the programs need of the kernel's types. libbpf finds the members in those of the running
 * kernel by their names. */
#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct super_block {
    unsigned long s_magic;
};

struct inode {
    unsigned short i_mode;
    unsigned i_nlink;
    unsigned long i_ino;
    struct super_block *i_sb;
};

struct file {
    struct inode *f_inode;
    void *private_data;
};

struct fdtable {
    unsigned max_fds;
    struct file **fd;
};

struct files_struct {
    struct fdtable *fdt;
};

struct mm_struct {
    unsigned long arg_start, env_end;
};

struct thread_info {
    uint32_t status;
};

struct task_struct {
    struct thread_info thread_info;
    int pid;
    struct mm_struct *mm;
    struct files_struct *files;
};

struct sock_common {
    uint32_t skc_daddr, skc_rcv_saddr;
    unsigned short skc_num, skc_family;
    struct in6_addr skc_v6_daddr, skc_v6_rcv_saddr;
};

struct socket {
    short type;
    struct sock *sk; /* begins with a struct sock_common */
};

struct trace_event_raw_task_newtask {
    int pid;
    uint64_t clone_flags;
};
#pragma clang attribute pop

/* The beginning of struct pt_regs, as ptrace(2) has it, too. */
struct registers {
    uint64_t r15, r14, r13, r12, bp, bx, r11, r10, r9, r8, ax, cx, dx, si, di, orig_ax;
};

enum { TS_COMPAT = 2, SOCK_STREAM = 1, AF_INET = 2, AF_INET6 = 10, ADDRESS_BYTES = 128 };

struct {
    __uint(type, BPF_MAP_TYPE_RINGBUF);
} ring SEC(".maps");

struct {
    __uint(type, BPF_MAP_TYPE_ARRAY);
    __uint(map_flags, BPF_F_MMAPABLE);
    __uint(max_entries, 1);
    __uint(key_size, sizeof(uint32_t));
    __uint(value_size, sizeof(struct trace_state));
} shared SEC(".maps");

/* The stack has 512 bytes, which is enough for nearly all paths. */
struct message {
    struct trace_event event;
    union {
        char path[288];
        struct registers registers;
    };
};

static __always_inline struct trace_state *find_state(void)
{
    const uint32_t key = 0;

    return bpf_map_lookup_elem(&shared, &key);
}

/* Returns false for a task that is not traced. This runs for each system call of the machine. */
static __always_inline bool begin_event(const struct trace_state *state, struct trace_event *event)
{
    const uint64_t ids = bpf_get_current_pid_tgid(), pid = (ids >> 32) % TRACE_PIDS;
    struct bpf_pidns_info own; /* zeros in another namespace */

    bpf_get_ns_current_pid_tgid(state->namespace_device, state->namespace_inode, &own, sizeof own);
    if (own.tgid != state->pid && !(state->descendants[pid / 64] >> pid % 64 & 1))
        return false;
    __builtin_memset(event, 0, sizeof *event);
    event->task = bpf_get_current_task();
    event->thread = (uint32_t)ids;
    event->process = own.tgid;
    return true;
}

/* `bytes`: of what follows the event. */
static __always_inline void send_event(struct trace_state *state, struct trace_event *event,
                                       uint64_t bytes)
{
    if (bpf_ringbuf_output(&ring, event, sizeof *event + bytes, 0) < 0)
        state->has_lost_events = true;
}

/* The call has just read the path, so it is in memory unless its page was reclaimed meanwhile. */
static __always_inline void send_path(struct trace_state *state, struct message *message,
                                      uint64_t address, bool needs_path)
{
    const void *path = (const void *)address;
    /* That of an empty string is 0 or 1, depending on the kernel. */
    const long length =
        path ? bpf_probe_read_user_str(message->path, sizeof message->path, path) : 0;
    struct trace_event *large;

    message->event.is_unread |= length < 0;
    if (length <= 1) {
        if (length < 0 || !needs_path)
            send_event(state, &message->event, 0);
    } else if (length < (long)sizeof message->path) {
        send_event(state, &message->event, (uint64_t)length);
    } else if ((large = bpf_ringbuf_reserve(&ring, sizeof *large + PATH_MAX, 0))) {
        *large = message->event;
        large->is_unread |= bpf_probe_read_user_str(large + 1, PATH_MAX, path) < 0;
        bpf_ringbuf_submit(large, 0);
    } else {
        state->has_lost_events = true;
    }
}

/* A read through NULL gives zeros. */
static __always_inline struct file *find_file(const struct trace_event *event, uint32_t fd)
{
    const struct task_struct *task = (void *)event->task;
    const struct fdtable *table = BPF_CORE_READ(task, files, fdt);
    struct file *file = NULL;

    if (fd < BPF_CORE_READ(table, max_fds))
        bpf_probe_read_kernel(&file, sizeof file, BPF_CORE_READ(table, fd) + fd);
    return file;
}

static __always_inline void describe_opened_file(struct trace_event *event)
{
    const struct file *file = find_file(event, (uint32_t)event->result);
    const struct inode *inode = BPF_CORE_READ(file, f_inode);
    const unsigned mode = BPF_CORE_READ(inode, i_mode);
    const unsigned long magic = BPF_CORE_READ(inode, i_sb, s_magic);

    if ((S_ISREG(mode) || S_ISDIR(mode)) && BPF_CORE_READ(inode, i_nlink) > 0 &&
        magic != PROC_SUPER_MAGIC && magic != SYSFS_MAGIC && magic != NSFS_MAGIC)
        event->inode = BPF_CORE_READ(inode, i_ino);
}

static __always_inline void describe_socket(struct trace_event *event)
{
    const struct file *file = find_file(event, (uint32_t)event->arguments[0]);
    const struct socket *socket = BPF_CORE_READ(file, private_data);
    const struct sock_common *common = (void *)BPF_CORE_READ(socket, sk);
    const unsigned family = BPF_CORE_READ(common, skc_family);
    struct in6_addr own, other;

    if (BPF_CORE_READ(socket, type) != SOCK_STREAM || (family != AF_INET && family != AF_INET6))
        return;
    event->is_stream = true;
    event->port = BPF_CORE_READ(common, skc_num);
    if (family == AF_INET) {
        event->is_local = BPF_CORE_READ(common, skc_daddr) == BPF_CORE_READ(common, skc_rcv_saddr);
    } else if (bpf_core_field_exists(common->skc_v6_daddr)) {
        BPF_CORE_READ_INTO(&own, common, skc_v6_rcv_saddr);
        BPF_CORE_READ_INTO(&other, common, skc_v6_daddr);
        event->is_local = own.high == other.high && own.low == other.low;
    }
}

static __always_inline void send_address(struct trace_state *state, struct message *message)
{
    struct trace_event *event = &message->event;
    uint64_t bytes = (uint32_t)event->arguments[2];

    __builtin_memset(message->path, 0, ADDRESS_BYTES);
    barrier_var(bytes); /* the verifier has to see the limit in the register that is passed */
    if (bytes >= ADDRESS_BYTES)
        bytes = ADDRESS_BYTES - 1;
    event->is_unread = bpf_probe_read_user(message->path, bytes, (void *)event->arguments[1]) < 0;
    send_event(state, event, ADDRESS_BYTES);
}

/* The old memory is gone, but the kernel has put the path behind the new environment. */
static __always_inline void send_execution(struct trace_state *state, struct message *message)
{
    const struct task_struct *task = (void *)message->event.task;

    message->event.number = TRACE_EXECUTED;
    send_path(state, message, BPF_CORE_READ(task, mm, env_end), true);
    message->event.is_second = true;
    send_path(state, message, BPF_CORE_READ(task, mm, arg_start), true);
}

/* `position`: as in struct traced_call. The verifier allows no variable offset into the stack. */
static __always_inline uint64_t read_argument(const struct trace_event *event, uint8_t position)
{
    uint64_t value = 0;

#pragma unroll
    for (int i = 0; i < TRACE_ARGUMENTS; i++)
        if (position == i + 1)
            value = *(const volatile uint64_t *)&event->arguments[i];
    return value;
}

static __always_inline void send_call(struct trace_state *state, struct message *message,
                                      const struct traced_call *call)
{
    struct trace_event *event = &message->event;
    const uint8_t action = call->action;

    if (action == TRACE_EXECUTE && event->result >= 0) {
        send_execution(state, message);
    } else if (action == TRACE_BIND || action == TRACE_CONNECT) {
        describe_socket(event);
        send_address(state, message);
    } else if (call->path) {
        if (action == TRACE_OPEN && event->result >= 0)
            describe_opened_file(event);
        if (call->links == TRACE_OPEN_HOW)
            event->is_unread =
                bpf_probe_read_user(&event->arguments[2], 8, (void *)event->arguments[2]) < 0;
        /* The C library makes fstat(3) a call with an empty path. */
        send_path(state, message, read_argument(event, call->path), action == TRACE_LOOK);
        event->is_second = true;
        if (call->new_path)
            send_path(state, message, read_argument(event, call->new_path), true);
    } else if (event->result >= 0 || (action == TRACE_UNKNOWN && event->result == -ENOENT)) {
        if (action == TRACE_LISTEN)
            describe_socket(event);
        send_event(state, event, 0);
    }
}

/* A classic tracepoint does not pass the registers. The helper for them is of Linux 5.15. */
static __always_inline void report_call(const void *registers, bool has_registers)
{
    struct trace_state *state = find_state();
    struct traced_call call = {TRACE_UNKNOWN};
    struct message message;
    struct trace_event *event = &message.event;
    const struct registers *saved = &message.registers;
    const struct task_struct *task;
    uint64_t number;

    if (!state || !begin_event(state, event))
        return;
    if (!has_registers)
        registers = (void *)bpf_task_pt_regs(bpf_get_current_task_btf());
    bpf_probe_read_kernel(&message.registers, sizeof *saved, registers);
    task = (void *)event->task;
    number = (uint32_t)saved->orig_ax;
    event->number = (int32_t)number;
    barrier_var(number);
    if (BPF_CORE_READ(task, thread_info.status) & TS_COMPAT)
        event->number = TRACE_32_BITS;
    else if (number < TRACED_CALLS)
        call = state->calls[number];
    else if (event->number < 0) /* after sigreturn(2) */
        return;
    if (call.action == TRACE_HARMLESS)
        return;
    event->time_nsec = bpf_ktime_get_ns();
    event->result = (int64_t)saved->ax;
    event->arguments[0] = saved->di;
    event->arguments[1] = saved->si;
    event->arguments[2] = saved->dx;
    event->arguments[3] = saved->r10;
    event->arguments[4] = saved->r8;
    send_call(state, &message, &call);
}

/* It runs in the parent, before the new task does. A pid is traced until another task gets it. */
static __always_inline void report_new_task(uint64_t pid, uint64_t flags)
{
    struct trace_state *state = find_state();
    const uint64_t bit = (uint64_t)1 << pid % 64;
    struct trace_event event;
    uint64_t *word;

    if (!state)
        return;
    word = &state->descendants[pid % TRACE_PIDS / 64];
    /* Old kernels have no other atomic operation than the addition. */
    if (*word & bit)
        __sync_fetch_and_add(word, -bit);
    if (!begin_event(state, &event))
        return;
    __sync_fetch_and_add(word, bit);
    event.time_nsec = bpf_ktime_get_ns();
    event.number = TRACE_NEW_TASK;
    event.arguments[0] = pid;
    event.arguments[1] = flags;
    send_event(state, &event, 0);
}

/* trace.c loads either the raw programs or the classic ones. Those return 1, or other users of
 * their tracepoints would get no events. */

SEC("raw_tracepoint/task_newtask") int stasis_raw_task(struct bpf_raw_tracepoint_args *context)
{
    const struct task_struct *task = (void *)context->args[0];

    report_new_task((uint32_t)BPF_CORE_READ(task, pid), context->args[1]);
    return 0;
}

SEC("raw_tracepoint/sys_exit") int stasis_raw_call(struct bpf_raw_tracepoint_args *context)
{
    report_call((void *)context->args[0], true);
    return 0;
}

SEC("tracepoint/task/task_newtask") int stasis_task(struct trace_event_raw_task_newtask *context)
{
    report_new_task((uint32_t)context->pid, context->clone_flags);
    return 1;
}

SEC("tracepoint/raw_syscalls/sys_exit") int stasis_call(void *context)
{
    report_call(context, false);
    return 1;
}
