/* SPDX-License-Identifier: Apache-2.0 */
/* Starts the workload of `snapshotctl run` under a name. */
#pragma once

#include "host/workload/start.h"
#include "programs/snapshotctl/invocation.h"

/* Returns a valid name: "python3" for "/usr/bin/python3". The caller frees it. */
char *launch_name_of(const char *program);

/* Like workload_start(), with the name of --name, or else a free one that is made from the program.
 */
int launch_workload(const struct invocation *invocation, const struct workload_request *request,
                    struct workload *ret_workload, struct supervisor *ret_supervisor,
                    struct error *error);

/* Prints the result of --detach. */
void launch_announce(const struct invocation *invocation, const struct workload *workload);
