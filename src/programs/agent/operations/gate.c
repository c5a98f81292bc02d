/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/gate.h"

#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/lock.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/pods/gate.h"
#include "programs/agent/operations/notify.h"

const char *gate_probe_kind(const struct operation *operation)
{
    return gate_kind(operation_pod_container(operation));
}

int gate_close(struct operation *operation, struct error *error)
{
    CLEANUP(close_fd)
    int fd = notify_open_sentinel(&operation->container, operation->order->control,
                                  SENTINEL_PROGRESS, true, error);
    int r = fd < 0 ? fd : lock_wait(fd, error);

    if (r < 0)
        return r;
    operation->gate_lock = steal_fd(&fd);
    return 0;
}

bool gate_has_sentinel(const struct operation *operation, const char *name)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", operation->order->control, name);

    return notify_file_exists(&operation->container, path);
}

void gate_mark_unfit(struct operation *operation)
{
    const struct container *container = &operation->container;
    const char *control = operation->order->control;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (operation->gate_lock >= 0 &&
        (notify_sentinel(container, control, SENTINEL_UNFIT, "", &error) < 0 ||
         notify_remove_sentinel(container, control, SENTINEL_WAKING, &error) < 0))
        operation_note(operation, "Only a lock keeps requests from the container: %s",
                       error.message);
}

/* Without the file, the pod only gets ready a moment later. */
void gate_mark_waking(const struct operation *operation)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (operation->gate_lock >= 0)
        (void)notify_sentinel(&operation->container, operation->order->control, SENTINEL_WAKING, "",
                              &error);
}

void gate_release(struct operation *operation)
{
    const struct container *container = &operation->container;
    const char *control = operation->order->control;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (operation->gate_lock >= 0 &&
        (notify_remove_sentinel(container, control, SENTINEL_UNFIT, &error) < 0 ||
         notify_sentinel(container, control, SENTINEL_RELEASED, "", &error) < 0))
        operation_note(operation, "Could not release the container: %s", error.message);
}
