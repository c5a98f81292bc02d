/* SPDX-License-Identifier: Apache-2.0 */
/* Saves the security labels of a process tree. Those of a container are of no use: its copy gets
 * the label of the target. */
#include "host/criu/images/labels.h"
#include "operations/capture/steps.h"

static char *read_label_of_saved(pid_t inner, const void *context)
{
    const struct process_tree *tree = context;

    for (size_t i = 0; i < tree->count; i++) {
        if (tree->processes[i].inner_pid == inner)
            return security_label_read(tree->processes[i].pid);
    }
    return NULL;
}

int capture_save_labels(const struct capture *capture, struct error *error)
{
    const enum security_module module = security_module_find();

    if (module == SECURITY_MODULE_NONE)
        return 0;
    return criu_labels_add(capture->snapshot.images, module, read_label_of_saved,
                           &capture->source.tree, error);
}
