/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/doctor/machine.h"

#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/installation.h"

/* Reports the first missing file that checkpoints and restores need. */
static void examine_installation(struct findings *findings)
{
    static const char *const parts[] = {PART_PLUGINS, PART_CRIU_INSIDE, PART_NSRESTORE};

    CLEANUP(error_done) struct error error = ERROR_INIT;
    int r = 0;

    for (size_t i = 0; r == 0 && i < sizeof parts / sizeof parts[0]; i++) {
        CLEANUP(free_ptr) char *path = NULL;

        r = installation_find(parts[i], &path, &error);
    }
    if (r < 0)
        findings_add(findings, error.code, FINDING_FAILURE, "%s", error.message);
}

void machine_examine(const struct machine_request *request, struct findings *findings,
                     struct machine_speed *ret_speed)
{
    bool privileged = geteuid() == 0;
    uint64_t start;

    *ret_speed = (struct machine_speed){0};
    if (!privileged)
        findings_add(findings, "not-root", FINDING_FAILURE,
                     "Not running as root: rights, CRIU and some kernel features were not checked");
    examine_kernel(findings, privileged);
    if (privileged) {
        examine_installation(findings);
        examine_rights(findings);
        examine_port_gate(findings);
        examine_file_events(findings);
        examine_criu(findings);
    }
    examine_memory(findings);
    examine_storage(request->root, findings);
    if (request->measure_speed) {
        start = clock_now_usec();
        reporter_phase_begin(request->reporter, "measure disk speed");
        examine_speed(request->root, findings, ret_speed);
        reporter_phase_end(request->reporter, clock_seconds_since(start));
    }
    examine_gpus(findings);
}
