/* SPDX-License-Identifier: Apache-2.0 */
/* Tries to follow files with fanotify(7). Its permission events would taint Debian's kernels, so
 * only the check of a node, which needs them, tries those. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fanotify.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "host/workload/own-files-watch.h"
#include "operations/doctor/machine.h"

void examine_file_events(struct findings *findings)
{
    CLEANUP(close_fd) int events = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC, O_RDONLY);
    const int number = errno;
    json_auto_t *unwatched = own_files_find_unwatched(getenv("TMPDIR"));
    CLEANUP(free_ptr) char *directory = json_read_name(json_array_get(unwatched, 0));

    if (events < 0)
        findings_add(findings, "file-events", FINDING_WARNING,
                     "The kernel can't report the use of files (fanotify): %s", strerror(number));
    else if (directory)
        findings_add(findings, "file-events", FINDING_NOTE,
                     "Files in %s can't be followed, so `run --auto` saves no program that "
                     "creates some there",
                     directory);
    else
        findings_add(findings, "file-events", FINDING_OK,
                     "The files of a workload can be followed (fanotify)");
}
