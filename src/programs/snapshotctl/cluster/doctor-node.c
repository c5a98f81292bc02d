/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's own container is the only one that each node has. So it stands for those of the
 * workloads, and is reached by the same steps as they are. */
#include "programs/snapshotctl/cluster/doctor-node.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "base/proc/process.h"
#include "host/container/gate.h"
#include "host/container/runtime.h"
#include "host/container/upper.h"
#include "operations/doctor/trial.h"

/* Runs in a child. A restore enters the groups of its target from outside, so this first leaves
 * them, for those of the process that has started the container. */
static int reenter_cgroups(void *context)
{
    const struct container_view *view = context;
    CLEANUP(close_fd) int outside = -1;
    pid_t starter = 0;
    int r = container_find_starter(view->pid, &starter, NULL);

    if (r == 0)
        r = process_open(starter, &outside, NULL);
    if (r == 0)
        r = cgroups_join(outside, NULL);
    return r < 0 ? r : cgroups_join(view->process, NULL);
}

static int reach_container(const struct container *container, struct error *error)
{
    CLEANUP(container_view_done) struct container_view view = CONTAINER_VIEW_INIT;
    CLEANUP(overlay_done) struct overlay overlay = OVERLAY_INIT;
    CLEANUP(close_fd) int upper = -1, gate = -1;
    int r = container_view_read(container->pid, &view, error);

    if (r == 0)
        r = container_open_upper(&view, container->pid, &overlay, &upper, error);
    if (r < 0)
        return r;
    gate = container_gate_create(error);
    if (gate < 0)
        return gate;
    r = trial_run(reenter_cgroups, &view);
    return r < 0 ? error_set(error, "cgroup-join", r, "Can't move between control groups") : 0;
}

void examine_node(struct findings *findings)
{
    const char *namespace = getenv("POD_NAMESPACE"), *pod = getenv("POD_NAME");
    CLEANUP(container_done) struct container container = CONTAINER_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr) char *name = NULL;

    if (!getenv("DAEMONSET_NAME") || !namespace || !pod || geteuid() != 0)
        return;
    name = text_format("%s/%s/agent", namespace, pod);
    if (container_find(getenv("RUNTIME_SOCKET"), NULL, name, &container, &error) < 0 ||
        reach_container(&container, &error) < 0)
        findings_add(findings, error.code, FINDING_FAILURE,
                     "The agent can't reach the containers of this node: %s", error.message);
    else
        findings_add(findings, "node-containers", FINDING_OK,
                     "The agent reaches the processes, changed files and control groups of the "
                     "containers of %s",
                     container.runtime);
}
