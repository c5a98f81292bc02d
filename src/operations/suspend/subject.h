/* SPDX-License-Identifier: Apache-2.0 */
/* The process tree that is suspended or resumed, with its directory in the state of suspensions. */
#pragma once

#include "host/gpu/worker/group.h"
#include "operations/capture/source.h"
#include "operations/suspend/suspend.h"

struct subject {
    struct capture_source source; /* only the members `tree`, `root` and `lock` are used */
    int directory;   /* open and locked directory with the state (host/records/suspensions.h) */
    pid_t suspended; /* if the tree is suspended: the process that shows it */
    char *name;      /* name of the workload; NULL: the tree is no workload */
};

#define SUBJECT_INIT ((struct subject){.source = CAPTURE_SOURCE_INIT, .directory = -1})

/* Finds and locks the tree, and waits for other operations on it. If one of its processes is
 * suspended, `directory` is that of the suspension. Errors: "workload-missing",
 * "workload-ended", "command-ended", "process-gone", "interrupted". */
int subject_find(const struct suspend_request *request, struct subject *subject,
                 struct error *error);

/* Checks that no process of the group is stopped: a stopped one can't take part. Error:
 * "process-stopped". */
int subject_check_runs(const struct cuda_group *group, struct error *error);

void subject_done(struct subject *subject);
