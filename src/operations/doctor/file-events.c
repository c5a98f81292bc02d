/* SPDX-License-Identifier: Apache-2.0 */
/* Tries to follow files with fanotify(7) and a trace. Permission events would taint Debian's
 * kernels, so only the check of a node, which needs them, tries those. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fanotify.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/reads/trace.h"
#include "host/workload/own-files-watch.h"
#include "operations/doctor/machine.h"

#define TRACED_NAME "/proc/self/traced"

static bool find_traced_name(const struct trace_event *event, bool has_path, void *context)
{
    *(bool *)context |= has_path && text_equal(event->path, TRACED_NAME);
    return true;
}

static int try_trace(struct error *error)
{
    CLEANUP(close_fd) int process = open("/proc/self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct trace *trace = NULL;
    bool is_found = false;
    int r = trace_start(process, &trace, error);

    if (r < 0)
        return r;
    (void)!access(TRACED_NAME, F_OK);
    (void)trace_read(trace, find_traced_name, &is_found);
    trace_free(trace);
    return is_found ? 0 : error_set(error, "reads-unknown", 0, "A trace with BPF shows no paths");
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
