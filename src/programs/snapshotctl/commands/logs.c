/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "programs/snapshotctl/attach.h"
#include "programs/snapshotctl/invocation.h"

int command_logs(const struct invocation *invocation, struct error *error)
{
    const char *name = operand_at(invocation, 0);
    bool previous = option_flag(invocation, "previous");
    struct workload workload = WORKLOAD_INIT;
    CLEANUP(free_ptr) char *log = NULL;
    int r = workload_load(invocation->root, name, &workload, error);

    if (r < 0)
        return r;
    workload_done(&workload);
    log = workload_path(invocation->root, name, previous ? "log.previous" : "log");
    if (previous && access(log, F_OK) < 0)
        return error_set(error, "workload-missing", errno, "There was no earlier workload named %s",
                         name);
    return follow_log(invocation->root, name, log, !previous && option_flag(invocation, "follow"),
                      error);
}
