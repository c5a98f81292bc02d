/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/trace.h"

#include <bpf/bpf.h>
#include <bpf/libbpf.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/perf_event.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/log.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"

#define KERNEL_TYPES_PATH "/sys/kernel/btf/vmlinux"

enum {
    /* The ring takes 100,000 events. */
    RING_BYTES = 16 << 20,
    /* It counts against the memory limit of the program, so under a low one it is smaller. */
    RING_SHARE = 128,
    RING_BYTES_MINIMUM = 1 << 20,
    /* A program can look at files faster than they are recorded. Its events then wait in memory of
     * this process, up to this many times the size of the ring. */
    BACKLOG_RINGS = 8,
    /* The kernel interrupts the program to report the first event in an empty ring. */
    EMPTYING_USEC = 2000,
    TRACE_POINTS = 2,
    STATUS_MAXIMUM = 1 << 20,
    /* The verifier's log can have megabytes, and its reason is at the end. */
    LOGGED_BYTES = 4096,
};

/* The object file of trace.bpf.c, from embed-object.py. */
extern const unsigned char trace_object[];
extern const size_t trace_object_bytes;

struct waiting_event {
    struct waiting_event *next;
    size_t bytes;
    struct trace_event event; /* its path follows, or a zero byte */
};

struct trace {
    struct bpf_object *object;
    struct trace_state *state;
    struct ring_buffer *ring;
    uint32_t ring_bytes;
    int programs[TRACE_POINTS]; /* borrowed from the object */
    int links[TRACE_POINTS];
    struct waiting_event *first, *last;
    size_t waiting_bytes;
};

/* The kernel wants a power of two. A ring that is too small loses the record, so memory.high does
 * not count. */
static uint32_t choose_ring_bytes(void)
{
    const uint64_t affordable = memory_left_to_self().hard / RING_SHARE;
    uint32_t bytes = RING_BYTES;

    while (bytes > affordable && bytes > RING_BYTES_MINIMUM)
        bytes /= 2;
    return bytes;
}

/*
 * From Linux 7.0 on, a program on a raw tracepoint can be preempted, and the kernel then skips it
 * for the other tasks on that processor. On a classic tracepoint it can't. But there the kernel
 * skips it while a task is preempted in a call for any BPF map, and counts that only from 6.7 on.
 *
 * Returns the tracefs that has the ids of classic tracepoints, or -1 for raw ones. A container has
 * none mounted.
 */
static int choose_tracepoints(void)
{
    struct utsname kernel;

    if (uname(&kernel) < 0 || strtol(kernel.release, NULL, 10) < 7)
        return -1;
    return mount_make_like("tracefs", NULL, 0);
}

/* These return a descriptor that keeps the program attached, or a negative errno. */
static int attach_to_classic_point(int program, const char *point, int tracefs)
{
    struct perf_event_attr attributes = {
        .type = PERF_TYPE_TRACEPOINT, .size = sizeof attributes, .disabled = true};
    CLEANUP(free_ptr) char *path = text_format("events/%s/id", point), *id = NULL;
    CLEANUP(close_fd) int event = -1;
    const int r = file_read(tracefs, path, STATUS_MAXIMUM, &id, NULL);

    if (r < 0)
        return r;
    /* The program runs for all tasks, although the event is that of this one, and disabled. */
    attributes.config = strtoull(id, NULL, 10);
    event = (int)syscall(SYS_perf_event_open, &attributes, 0, -1, -1, PERF_FLAG_FD_CLOEXEC);
    if (event < 0 || ioctl(event, PERF_EVENT_IOC_SET_BPF, program) < 0)
        return -errno;
    return steal_fd(&event);
}

static int attach_trace_programs(struct trace *trace, int tracefs)
{
    struct bpf_program *program;
    size_t count = 0;

    bpf_object__for_each_program(program, trace->object)
    {
        const char *point = strchr(bpf_program__section_name(program), '/') + 1;
        const int fd = bpf_program__fd(program);

        if (!bpf_program__autoload(program))
            continue;
        trace->programs[count] = fd;
        trace->links[count] = tracefs < 0 ? bpf_raw_tracepoint_open(point, fd)
                                          : attach_to_classic_point(fd, point, tracefs);
        if (trace->links[count++] < 0)
            return trace->links[count - 1];
    }
    return 0;
}

/* An error makes libbpf leave the further events in the ring. */
static int add_waiting_event(void *context, void *event, size_t bytes)
{
    struct trace *trace = context;
    struct waiting_event *waiting = allocate(offsetof(struct waiting_event, event) + bytes + 1);

    waiting->bytes = bytes;
    memcpy((char *)waiting + offsetof(struct waiting_event, event), event, bytes);
    *(trace->first ? &trace->last->next : &trace->first) = waiting;
    trace->last = waiting;
    trace->waiting_bytes += bytes;
    return trace->waiting_bytes < BACKLOG_RINGS * (size_t)trace->ring_bytes ? 0 : -ENOBUFS;
}

static void remove_waiting_event(struct trace *trace)
{
    struct waiting_event *waiting = trace->first;

    trace->first = waiting->next;
    trace->waiting_bytes -= waiting->bytes;
    free(waiting);
}

static int log_libbpf_message(enum libbpf_print_level level, const char *format, va_list arguments)
    __attribute__((format(printf, 2, 0)));

/* An errno does not say why the kernel refuses a program. Only the warnings of libbpf do. */
static int log_libbpf_message(enum libbpf_print_level level, const char *format, va_list arguments)
{
    CLEANUP(free_ptr) char *message = NULL;
    char *rest;

    if (level != LIBBPF_WARN)
        return 0;
    rest = message = text_vformat(format, arguments);
    if (strlen(message) > LOGGED_BYTES)
        rest = strchrnul(message + strlen(message) - LOGGED_BYTES, '\n');
    for (const char *line; (line = strsep(&rest, "\n"));)
        if (*line)
            log_fields(LOG_LEVEL_DEBUG, NULL, "%s", line);
    return 0;
}

static int load_trace_programs(struct trace *trace, bool is_classic)
{
    struct bpf_program *program;
    void *state;
    int r;

    (void)libbpf_set_print(log_libbpf_message);
    trace->object = bpf_object__open_mem(trace_object, trace_object_bytes, NULL);
    if (!trace->object)
        return -errno;
    bpf_object__for_each_program(program, trace->object)
    {
        (void)bpf_program__set_autoload(
            program, is_classic == (bpf_program__type(program) == BPF_PROG_TYPE_TRACEPOINT));
    }
    (void)bpf_map__set_max_entries(bpf_object__find_map_by_name(trace->object, "ring"),
                                   trace->ring_bytes);
    r = bpf_object__load(trace->object);
    if (r < 0)
        return r;
    state = mmap(NULL, sizeof *trace->state, PROT_READ | PROT_WRITE, MAP_SHARED,
                 bpf_object__find_map_fd_by_name(trace->object, "shared"), 0);
    if (state == MAP_FAILED)
        return -errno;
    trace->state = state;
    memcpy(trace->state->calls, traced_calls, sizeof traced_calls);
    trace->ring = ring_buffer__new(trace_descriptor(trace), add_waiting_event, trace, NULL);
    return trace->ring ? 0 : -errno;
}

static int identify_first_process(int process, struct trace_state *state)
{
    CLEANUP(free_ptr) char *status = NULL;
    struct stat st;
    char *line;
    int pid = 0;
    int r = file_read(process, "status", STATUS_MAXIMUM, &status, NULL);

    if (r < 0 || fstatat(process, "ns/pid", &st, 0) < 0)
        return r < 0 ? r : -errno;
    state->namespace_device = (uint64_t)major(st.st_dev) << 20 | minor(st.st_dev);
    state->namespace_inode = st.st_ino;
    line = strstr(status, "\nNStgid:\t");
    if (!line)
        return -ESRCH;
    *strchrnul(line + 1, '\n') = 0;
    r = text_to_int(strrchr(line, '\t') + 1, &pid);
    state->pid = (uint32_t)pid;
    return r;
}

static void free_trace(struct trace **trace)
{
    trace_free(*trace);
}

int trace_start(int process, struct trace **ret_trace, struct error *error)
{
    CLEANUP(free_trace) struct trace *trace = allocate(sizeof *trace);
    CLEANUP(close_fd) int tracefs = choose_tracepoints();
    int r;

    memset(trace->links, -1, sizeof trace->links);
    trace->ring_bytes = choose_ring_bytes();
    if (access(KERNEL_TYPES_PATH, R_OK) < 0)
        return error_set(error, "reads-unknown", -errno,
                         "Can't trace a start without " KERNEL_TYPES_PATH);
    r = load_trace_programs(trace, tracefs >= 0);
    if (r == 0 && (r = identify_first_process(process, trace->state)) < 0)
        return error_set(error, "reads-unknown", r, "Can't find the process to trace");
    if (r == 0)
        r = attach_trace_programs(trace, tracefs);
    if (r < 0)
        return error_set(error, "reads-unknown", r, "The kernel refuses to trace a start with BPF");
    *ret_trace = STEAL_PTR(trace);
    return 0;
}

void trace_free(struct trace *trace)
{
    if (!trace)
        return;
    for (size_t i = TRACE_POINTS; i-- > 0;)
        close_fd(&trace->links[i]);
    while (trace->first)
        remove_waiting_event(trace);
    ring_buffer__free(trace->ring);
    if (trace->state)
        (void)munmap(trace->state, sizeof *trace->state);
    bpf_object__close(trace->object);
    free(trace);
}

int trace_descriptor(const struct trace *trace)
{
    return trace ? bpf_object__find_map_fd_by_name(trace->object, "ring") : -1;
}

static bool was_program_skipped(int program)
{
    struct bpf_prog_info information;
    uint32_t bytes = sizeof information;

    memset(&information, 0, sizeof information);
    return bpf_obj_get_info_by_fd(program, &information, &bytes) < 0 ||
           information.recursion_misses > 0;
}

int trace_read(struct trace *trace, trace_handler *handle, void *context, struct error *error)
{
    for (uint64_t emptied = 0; !trace->state->has_lost_events; remove_waiting_event(trace)) {
        if (!emptied || (trace->first && clock_now_usec() - emptied > EMPTYING_USEC)) {
            (void)ring_buffer__consume(trace->ring);
            emptied = clock_now_usec();
        }
        if (!trace->first ||
            !handle(&trace->first->event, (const char *)(&trace->first->event + 1), context))
            break;
    }
    if (trace->state->has_lost_events)
        return error_set(error, "reads-unknown", 0,
                         "The start has used files faster than Stasis could record them");
    for (size_t i = 0; i < TRACE_POINTS; i++)
        if (was_program_skipped(trace->programs[i]))
            return error_set(error, "reads-unknown", 0,
                             "The kernel has left system calls out of the trace");
    return 0;
}
