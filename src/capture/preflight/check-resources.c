/* SPDX-License-Identifier: Apache-2.0 */
/* Checks for resources of this machine that were assigned to the tree, and that a copy won't have.
 */
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/text.h"
#include "capture/preflight/inspection.h"
#include "proc/cgroups.h"
#include "proc/parse.h"

static char *read_text_or_null(int directory, const char *path)
{
    char *text = NULL;

    return file_read(directory, path, PROC_TEXT_MAX, &text, NULL) < 0 ? NULL : text;
}

static void check_control_groups(struct inspection *inspection)
{
    const struct inspected *root = &inspection->processes[0];
    CLEANUP(free_ptr) char *usual = read_text_or_null(root->directory, "cgroup");
    CLEANUP(free_ptr) char *limit = NULL;

    for (size_t i = 1; usual && i < inspection->count; i++) {
        const struct inspected *inspected = &inspection->processes[i];
        CLEANUP(free_ptr) char *groups = read_text_or_null(inspected->directory, "cgroup");

        if (groups && !text_equal(groups, usual) && process_alive(inspected->process))
            finding_add(inspection, "cgroup-lost", PREFLIGHT_WARN, inspected->process, NULL,
                        "it has its own control group, which a copy will not have");
    }
    /* The container runtime or systemd sets the limits again for a container or a service. */
    if (!inspection->request->contained && !inspection->request->service)
        limit = cgroup_find_limit(root->process->pid);
    if (limit)
        finding_add(inspection, "cgroup-lost", PREFLIGHT_WARN, NULL, NULL,
                    "the limit in %s will not apply to a copy", limit);
}

/* numa_maps shows the policy of the process for each mapping that has none of its own (numa(7)). */
static bool has_several_policies(const struct inspected *inspected)
{
    CLEANUP(free_ptr) char *text = read_text_or_null(inspected->directory, "numa_maps");
    char *cursor = text, *line;
    const char *first = NULL;

    while (text && (line = parse_line(&cursor))) {
        const char *policy = parse_field(&line) ? parse_field(&line) : NULL;

        if (first && policy && !text_equal(first, policy))
            return true;
        first = first ? first : policy;
    }
    return false;
}

static void check_memory_policies(struct inspection *inspection)
{
    CLEANUP(free_ptr) char *nodes = read_text_or_null(AT_FDCWD, "/sys/devices/system/node/online");

    /* The kernel walks all page tables for numa_maps, and with one node a policy has no effect. */
    for (size_t i = 0; nodes && strpbrk(nodes, "-,") && i < inspection->count; i++) {
        if (has_several_policies(&inspection->processes[i]))
            finding_add(inspection, "numa-policy-lost", PREFLIGHT_WARN,
                        inspection->processes[i].process, NULL,
                        "some of its mappings have a NUMA policy, which a copy will not have");
    }
}

void check_resources(struct inspection *inspection)
{
    if (inspection->count > 0)
        check_control_groups(inspection);
    check_memory_policies(inspection);
}
