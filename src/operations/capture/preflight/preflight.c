/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/preflight.h"

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/capture/preflight/inspection.h"

static void (*const checks[])(struct inspection *inspection) = {
    check_machine,      check_processes,       check_threads,      check_namespaces,
    check_descriptors,  check_limits,          check_epolls,       check_devices,
    check_mappings,     check_files,           check_unix_sockets, check_sockets,
    check_lost_state,   check_outside,         check_gpus,         check_space,
    check_socket_files, check_mounts,          check_queues,       check_container_end,
    check_resources,    check_container_files, check_writes,       check_labels,
    check_user_mapping, check_counts,          check_uprobes,      check_memory,
    check_guard_pages,
};

static void (*const lasting_checks[])(struct inspection *inspection) = {
    check_machine, check_namespaces,   check_container_files,
    check_labels,  check_user_mapping, check_memory,
};

static void run_checks(struct inspection *inspection)
{
    const bool lasting = inspection->request->lasting_only;
    const size_t count = (lasting ? sizeof lasting_checks : sizeof checks) / sizeof checks[0];

    for (size_t i = 0; i < count; i++)
        (lasting ? lasting_checks : checks)[i](inspection);
}

int preflight_run(const struct preflight_request *request, struct preflight_report *ret,
                  struct error *error)
{
    struct inspection inspection;
    int r = inspection_read(request, &inspection, error);

    if (r == 0) {
        if (inspection.tree.processes[0].kernel_thread)
            finding_add(&inspection, "kernel-thread", PREFLIGHT_REFUSE,
                        &inspection.tree.processes[0], NULL, "it is a kernel thread");
        else if (!refuse_write_leases(&inspection)) /* some checks would break such a lease */
            run_checks(&inspection);
        *ret = inspection.report;
        inspection.report = PREFLIGHT_REPORT_INIT;
    }
    inspection_done(&inspection);
    return r;
}
