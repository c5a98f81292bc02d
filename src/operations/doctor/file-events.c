/* SPDX-License-Identifier: Apache-2.0 */
/* Tries what Stasis does with fanotify(7). */
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "host/container/gate.h"
#include "host/workload/own-files-watch.h"
#include "operations/doctor/machine.h"

void examine_file_events(struct findings *findings)
{
    CLEANUP(close_fd) int gate = container_gate_create(NULL);
    json_auto_t *unwatched = own_files_find_unwatched(getenv("TMPDIR"));
    CLEANUP(free_ptr) char *directory = json_read_name(json_array_get(unwatched, 0));

    if (gate < 0)
        findings_add(findings, "file-events", FINDING_WARNING,
                     "The kernel can't report or block the use of files (fanotify): %s",
                     strerror(-gate));
    else if (directory)
        findings_add(findings, "file-events", FINDING_NOTE,
                     "Files in %s can't be followed, so `run --auto` saves no program that "
                     "creates some there",
                     directory);
    else
        findings_add(findings, "file-events", FINDING_OK,
                     "The files of a workload can be followed (fanotify)");
}
