/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/trace.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "host/reads/kernel-types.h"

enum {
    /* The ring takes 100,000 events. */
    RING_BYTES = 16 << 20,
    /* It counts against the memory limit of the program, so under a low one it is smaller. */
    RING_SHARE = 128,
    RING_BYTES_MINIMUM = 1 << 20,
    /* A program can look at files faster than they are recorded. Its events then wait in memory of
     * this process, up to this many times the size of the ring. */
    BACKLOG_RINGS = 8,
    TASKS_MAXIMUM = 16384,
    STATUS_MAXIMUM = 1 << 20,
};

/* The kernel lets only such programs read memory. So the instructions that trace-programs.c
 * generates may also be used under GPL-2.0. */
#define PROGRAM_LICENCE "GPL"

/* The kernel wants zeros in all bytes that a command doesn't use, which an initializer of a union
 * does not give. */
#define ATTRIBUTES(name) \
    union bpf_attr name; \
    memset(&(name), 0, sizeof(name))

static int call_bpf(enum bpf_cmd command, union bpf_attr *attributes)
{
    const long r = syscall(SYS_bpf, command, attributes, sizeof *attributes);

    return r < 0 ? -errno : (int)r;
}

static size_t page_bytes(void)
{
    return (size_t)sysconf(_SC_PAGESIZE);
}

/* The kernel maps the data twice in a row, so that no event wraps around. */
static size_t producer_bytes(const struct trace *trace)
{
    return page_bytes() + 2 * (size_t)trace->ring_bytes;
}

/* The kernel wants a power of two. */
static uint32_t choose_ring_bytes(void)
{
    const uint64_t affordable = memory_usable() / RING_SHARE;
    uint32_t bytes = RING_BYTES;

    while (bytes > affordable && bytes > RING_BYTES_MINIMUM)
        bytes /= 2;
    return bytes;
}

static int create_trace_maps(struct trace *trace)
{
    const struct {
        uint32_t type, key_bytes, value_bytes, entries;
    } forms[] = {
        [TRACE_MAP_RING] = {BPF_MAP_TYPE_RINGBUF, 0, 0, trace->ring_bytes},
        [TRACE_MAP_TASKS] = {BPF_MAP_TYPE_HASH, 8, 1, TASKS_MAXIMUM},
        [TRACE_MAP_SCRATCH] = {BPF_MAP_TYPE_PERCPU_ARRAY, 4, TRACE_EVENT_MAXIMUM, TRACE_POINTS},
        [TRACE_MAP_LOST] = {BPF_MAP_TYPE_ARRAY, 4, 4, 1},
    };

    for (size_t i = 0; i < TRACE_MAPS; i++) {
        ATTRIBUTES(attributes);
        attributes.map_type = forms[i].type;
        attributes.key_size = forms[i].key_bytes;
        attributes.value_size = forms[i].value_bytes;
        attributes.max_entries = forms[i].entries;
        trace->maps[i] = call_bpf(BPF_MAP_CREATE, &attributes);
        if (trace->maps[i] < 0)
            return trace->maps[i];
    }
    trace->consumer = mmap(NULL, page_bytes(), PROT_READ | PROT_WRITE, MAP_SHARED,
                           trace->maps[TRACE_MAP_RING], 0);
    if (trace->consumer != MAP_FAILED)
        trace->producer = mmap(NULL, producer_bytes(trace), PROT_READ, MAP_SHARED,
                               trace->maps[TRACE_MAP_RING], (off_t)page_bytes());
    return trace->producer == MAP_FAILED ? -errno : 0;
}

static int attach_trace_program(struct trace *trace, enum trace_point point,
                                const struct trace_plan *plan)
{
    struct trace_program program;
    ATTRIBUTES(load);
    ATTRIBUTES(attach);

    trace_program_assemble(&program, point, plan);
    load.prog_type = BPF_PROG_TYPE_RAW_TRACEPOINT;
    load.insns = (uintptr_t)program.code;
    load.insn_cnt = (uint32_t)program.count;
    load.license = (uintptr_t)PROGRAM_LICENCE;
    memcpy(load.prog_name, "stasis_start", sizeof "stasis_start");
    trace->programs[point] = call_bpf(BPF_PROG_LOAD, &load);
    if (trace->programs[point] < 0)
        return trace->programs[point];
    attach.raw_tracepoint.name = (uintptr_t)program.tracepoint;
    attach.raw_tracepoint.prog_fd = (uint32_t)trace->programs[point];
    trace->links[point] = call_bpf(BPF_RAW_TRACEPOINT_OPEN, &attach);
    return trace->links[point] < 0 ? trace->links[point] : 0;
}

static int identify_first_process(int process, struct trace_plan *plan)
{
    CLEANUP(free_ptr) char *status = NULL;
    struct stat st;
    char *line;
    int r = file_read(process, "status", STATUS_MAXIMUM, &status, NULL);

    if (r < 0 || fstatat(process, "ns/pid", &st, 0) < 0)
        return r < 0 ? r : -errno;
    plan->namespace_device = (uint64_t)major(st.st_dev) << 20 | minor(st.st_dev);
    plan->namespace_inode = st.st_ino;
    line = strstr(status, "\nNStgid:\t");
    if (!line)
        return -ESRCH;
    *strchrnul(line + 1, '\n') = 0;
    return text_to_int(strrchr(line, '\t') + 1, &plan->pid);
}

static void free_trace(struct trace **trace)
{
    trace_free(*trace);
}

int trace_start(int process, struct trace **ret_trace, struct error *error)
{
    static const char *const paths[] = {"filename", "interp"};
    CLEANUP(free_trace) struct trace *trace = allocate(sizeof *trace);
    struct trace_plan plan = {.maps = trace->maps};
    int r;

    memset(trace, -1, sizeof *trace);
    trace->consumer = trace->producer = MAP_FAILED;
    trace->ring_bytes = choose_ring_bytes();
#ifndef __x86_64__
    return error_set(error, "reads-unknown", 0, "Stasis can trace a start only on x86-64");
#endif
    r = identify_first_process(process, &plan);
    if (r < 0)
        return error_set(error, "reads-unknown", r, "Can't find the process to trace");
    r = kernel_types_find_offsets("linux_binprm", paths, 2, plan.execution_paths);
    if (r < 0)
        return error_set(error, "reads-unknown", r,
                         "Can't trace a start without " KERNEL_TYPES_PATH);
    r = create_trace_maps(trace);
    for (enum trace_point point = 0; r == 0 && point < TRACE_POINTS; point++)
        r = attach_trace_program(trace, point, &plan);
    if (r < 0)
        return error_set(error, "reads-unknown", r, "The kernel refuses to trace a start with BPF");
    *ret_trace = STEAL_PTR(trace);
    return 0;
}

void trace_free(struct trace *trace)
{
    if (!trace)
        return;
    for (size_t i = 0; i < TRACE_POINTS; i++) {
        close_fd(&trace->links[i]);
        close_fd(&trace->programs[i]);
    }
    if (trace->consumer != MAP_FAILED)
        (void)munmap(trace->consumer, page_bytes());
    if (trace->producer != MAP_FAILED)
        (void)munmap(trace->producer, producer_bytes(trace));
    for (size_t i = 0; i < TRACE_MAPS; i++)
        close_fd(&trace->maps[i]);
    free(trace);
}

int trace_descriptor(const struct trace *trace)
{
    return trace ? trace->maps[TRACE_MAP_RING] : -1;
}

/* The kernel also skips a program if the same one was interrupted on that processor. */
static bool has_lost_events(const struct trace *trace)
{
    uint32_t key = 0, lost = 1;
    ATTRIBUTES(lookup);

    lookup.map_fd = (uint32_t)trace->maps[TRACE_MAP_LOST];
    lookup.key = (uintptr_t)&key;
    lookup.value = (uintptr_t)&lost;
    (void)call_bpf(BPF_MAP_LOOKUP_ELEM, &lookup);
    for (size_t i = 0; !lost && i < TRACE_POINTS; i++) {
        struct bpf_prog_info information = {0};
        ATTRIBUTES(query);

        query.info.bpf_fd = (uint32_t)trace->programs[i];
        query.info.info_len = sizeof information;
        query.info.info = (uintptr_t)&information;
        lost = call_bpf(BPF_OBJ_GET_INFO_BY_FD, &query) < 0 || information.recursion_misses > 0;
    }
    return lost;
}

/* Events that were moved out of the ring, in the same form. */
struct backlog_part {
    struct backlog_part *next;
    size_t bytes, handled;
    char events[];
};

struct backlog {
    struct backlog_part *first, *last;
    size_t bytes;
};

static void remove_first_part(struct backlog *backlog)
{
    struct backlog_part *part = backlog->first;

    backlog->first = part->next;
    backlog->bytes -= part->bytes;
    free(part);
}

static void backlog_done(struct backlog *backlog)
{
    while (backlog->first)
        remove_first_part(backlog);
}

static unsigned long read_produced_bytes(const struct trace *trace)
{
    return __atomic_load_n((unsigned long *)trace->producer, __ATOMIC_ACQUIRE);
}

static const char *find_in_ring(const struct trace *trace, unsigned long at)
{
    return (const char *)trace->producer + page_bytes() + at % trace->ring_bytes;
}

/* Waits while the kernel is copying the event. */
static uint32_t read_event_length(const void *header)
{
    uint32_t length;

    while ((length = __atomic_load_n((const uint32_t *)header, __ATOMIC_ACQUIRE)) &
           BPF_RINGBUF_BUSY_BIT)
        (void)sched_yield();
    return length;
}

static size_t count_event_bytes(uint32_t length)
{
    return (BPF_RINGBUF_HDR_SZ + (size_t)length + 7) / 8 * 8;
}

/* Empties the ring once a quarter of it is full. Returns false if events were lost. */
static bool relieve_ring(struct trace *trace, struct backlog *backlog)
{
    unsigned long *consumed = trace->consumer;
    const unsigned long end = read_produced_bytes(trace);
    const size_t bytes = end - *consumed;
    struct backlog_part *part;

    if (bytes < trace->ring_bytes / 4 ||
        backlog->bytes + bytes > BACKLOG_RINGS * (size_t)trace->ring_bytes)
        return true;
    part = malloc(sizeof *part + bytes);
    if (!part)
        return true;
    for (unsigned long at = *consumed; at != end;)
        at += count_event_bytes(read_event_length(find_in_ring(trace, at)));
    *part = (struct backlog_part){.bytes = bytes};
    memcpy(part->events, find_in_ring(trace, *consumed), bytes);
    __atomic_store_n(consumed, end, __ATOMIC_RELEASE);
    *(backlog->first ? &backlog->last->next : &backlog->first) = part;
    backlog->last = part;
    backlog->bytes += bytes;
    return !has_lost_events(trace);
}

bool trace_read(struct trace *trace, trace_handler *handle, void *context)
{
    struct backlog backlog = {0};
    const unsigned long end = read_produced_bytes(trace);
    unsigned long *consumed = trace->consumer;

    while ((backlog.first || *consumed < end) && relieve_ring(trace, &backlog)) {
        struct backlog_part *part = backlog.first;
        const char *header = part ? part->events + part->handled : find_in_ring(trace, *consumed);
        const uint32_t length = read_event_length(header);

        if (!handle((const void *)(header + BPF_RINGBUF_HDR_SZ),
                    length > sizeof(struct trace_event), context))
            break;
        if (!part)
            __atomic_store_n(consumed, *consumed + count_event_bytes(length), __ATOMIC_RELEASE);
        else if ((part->handled += count_event_bytes(length)) == part->bytes)
            remove_first_part(&backlog);
    }
    backlog_done(&backlog);
    return !has_lost_events(trace);
}
