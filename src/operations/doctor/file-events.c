/* SPDX-License-Identifier: Apache-2.0 */
/* Tries to follow files with fanotify(7) and a trace. Permission events would taint Debian's
 * kernels, so only the check of a node, which needs them, tries those. */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fanotify.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "host/reads/trace.h"
#include "host/workload/own-files-watch.h"
#include "operations/doctor/machine.h"

#define TRACED_NAME "/proc/self/traced"

enum { TRACED_LOOKUPS = 3000, INTERRUPTIONS = 200, INTERRUPTION_USEC = 50 };

static bool count_traced_name(const struct trace_event *event, const char *path, void *context)
{
    *(unsigned *)context += event->number >= 0 && text_equal(path, TRACED_NAME);
    return true;
}

/* `context`: the set with the one processor that both leaves run on. */
static int look_up_traced_name(int socket, void *context)
{
    (void)socket;
    (void)sched_setaffinity(0, sizeof(cpu_set_t), context);
    for (int i = 0; i < TRACED_LOOKUPS; i++)
        (void)!access(TRACED_NAME, F_OK);
    return 0;
}

/* A kernel that preempts the programs of a trace may skip them for the task that comes next. With
 * lazy preemption, only a task of real time gets the processor at once. */
static int interrupt_lookups(int socket, void *context)
{
    (void)socket;
    (void)sched_setaffinity(0, sizeof(cpu_set_t), context);
    (void)sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
    for (int i = 0; i < INTERRUPTIONS; i++)
        (void)usleep(INTERRUPTION_USEC);
    return 0;
}

static int try_trace(struct error *error)
{
    CLEANUP(close_fd) int process = open("/proc/self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(leaf_done) struct leaf interrupter = LEAF_INIT, looker = LEAF_INIT;
    struct trace *trace = NULL;
    cpu_set_t processor;
    unsigned count = 0;
    int r = trace_start(process, &trace, error);

    CPU_ZERO(&processor);
    CPU_SET((size_t)sched_getcpu(), &processor);
    if (r == 0)
        r = leaf_start(interrupt_lookups, &processor, LEAF_DIES_WITH_PARENT, &interrupter, error);
    if (r == 0)
        r = leaf_start(look_up_traced_name, &processor, LEAF_DIES_WITH_PARENT, &looker, error);
    if (r == 0) {
        (void)leaf_finish(&looker);
        r = trace_read(trace, count_traced_name, &count, error);
    }
    trace_free(trace);
    if (r == 0 && count != TRACED_LOOKUPS)
        return error_set(error, "reads-unknown", 0, "A trace with BPF shows %u of %d paths", count,
                         TRACED_LOOKUPS);
    return r;
}

void examine_file_events(struct findings *findings)
{
    CLEANUP(close_fd) int events = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC, O_RDONLY);
    const int number = errno;
    json_auto_t *unwatched = own_files_find_unwatched(getenv("TMPDIR"));
    CLEANUP(free_ptr) char *directory = json_read_name(json_array_get(unwatched, 0));
    CLEANUP(error_done) struct error failure = ERROR_INIT;

    if (try_trace(&failure) < 0)
        findings_add(findings, "file-events", FINDING_WARNING,
                     "%s, so the flag and the label save no program", failure.message);
    else if (events < 0)
        findings_add(findings, "file-events", FINDING_WARNING,
                     "The kernel can't report the use of files (fanotify): %s", strerror(number));
    else if (directory)
        findings_add(findings, "file-events", FINDING_NOTE,
                     "Files in %s can't be followed, so `run --auto` saves no program that "
                     "creates some there",
                     directory);
    else
        findings_add(findings, "file-events", FINDING_OK,
                     "The files of a workload can be followed (fanotify, BPF)");
}
