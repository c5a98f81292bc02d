/* SPDX-License-Identifier: Apache-2.0 */
/* Checks namespaces. CRIU saves those of the root process, and further ones of only a few kinds. */
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/capture/preflight/inspection.h"

static const struct {
    enum namespace_kind kind;
    bool nests; /* if the root has its own, other processes may have further ones */
} kinds[] = {
    {NAMESPACE_PID, false},  {NAMESPACE_USER, false},   {NAMESPACE_IPC, false},
    {NAMESPACE_UTS, false},  {NAMESPACE_TIME, false},   {NAMESPACE_CGROUP, false},
    {NAMESPACE_MOUNT, true}, {NAMESPACE_NETWORK, true},
};

static const struct inspected *find_inspected(const struct inspection *inspection, pid_t pid)
{
    for (size_t i = 0; i < inspection->count; i++) {
        if (inspection->processes[i].process->pid == pid)
            return &inspection->processes[i];
    }
    return NULL;
}

/* For a process in another pid namespace than the root's, describes the nearest ancestor outside of
 * it, which has created that namespace. The caller frees the text. */
static char *describe_namespace_creator(const struct inspection *inspection,
                                        const struct inspected *inspected)
{
    const struct inspected *parent = inspected;

    while (parent &&
           parent->namespaces.inode[NAMESPACE_PID] == inspected->namespaces.inode[NAMESPACE_PID])
        parent = find_inspected(inspection, parent->process->ppid);
    if (!parent)
        return text_copy("");
    return text_format("; process %d (%s) created it", (int)parent->process->pid,
                       parent->process->comm);
}

static void refuse_nested(struct inspection *inspection, const struct inspected *inspected,
                          enum namespace_kind kind)
{
    CLEANUP(free_ptr)
    char *creator =
        kind == NAMESPACE_PID ? describe_namespace_creator(inspection, inspected) : text_copy("");

    finding_add(inspection, "namespace-nested", PREFLIGHT_REFUSE, inspected->process, NULL,
                "it is in another %s namespace than process %d, the root of the tree%s",
                namespace_name(kind), (int)inspection->request->root, creator);
}

static void check_nested(struct inspection *inspection, const struct inspected *inspected)
{
    const struct namespaces *root = &inspection->processes[0].namespaces;

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        enum namespace_kind kind = kinds[i].kind;
        bool allowed = kinds[i].nests && (inspection->own_kinds & (1U << kind));

        /* A process that is ending has no namespaces any more. */
        if (inspected->namespaces.inode[kind] != 0 &&
            inspected->namespaces.inode[kind] != root->inode[kind] && !allowed)
            refuse_nested(inspection, inspected, kind);
    }
}

static void check_root_namespaces(struct inspection *inspection)
{
    const struct process *root = inspection->processes[0].process;
    bool own_pids = inspection->own_kinds & (1U << NAMESPACE_PID);
    bool entered_pids = inspection->request->entered & (1U << NAMESPACE_PID);

    if (own_pids && root->inner_pid != 1)
        finding_add(inspection, "not-namespace-init", PREFLIGHT_REFUSE, root, NULL,
                    "it is process %d of its pid namespace; such a namespace can only be saved "
                    "from its process 1 on, or from inside",
                    (int)root->inner_pid);
    if ((inspection->own_kinds & (1U << NAMESPACE_USER)) && !own_pids &&
        !inspection->request->contained)
        finding_add(inspection, "user-namespace", PREFLIGHT_REFUSE, root, NULL,
                    "it has a user namespace of its own, but no pid namespace");
    if (inspection->own_kinds & (1U << NAMESPACE_MOUNT)) {
        const struct mount_table *mounts = inspection_mounts(inspection, &inspection->processes[0]);

        finding_add(inspection, "mount-namespace", PREFLIGHT_WARN, root, NULL,
                    "it has a mount namespace of its own, with %zu mounts that have to be saved "
                    "and restored",
                    mounts ? mounts->count : 0);
    }
    if (!own_pids && !entered_pids)
        finding_add(inspection, "process-ids", PREFLIGHT_NOTE, root, NULL,
                    "it uses process ids of the machine, which must be free at a restore (%zu)",
                    inspection->tree.count);
}

void check_namespaces(struct inspection *inspection)
{
    for (size_t i = 1; i < inspection->count; i++)
        check_nested(inspection, &inspection->processes[i]);
    check_root_namespaces(inspection);
}
