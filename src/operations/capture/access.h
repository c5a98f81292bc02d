/* SPDX-License-Identifier: Apache-2.0 */
/* The root directory and the rights of a process of the source, with which its files are read. */
#pragma once

#include "base/proc/open-as.h"

struct workload_access {
    struct file_opener opener;
    struct credentials user;
};

#define WORKLOAD_ACCESS_INIT \
    ((struct workload_access){.opener = {.root = -1, .user_namespace = -1}})

/* Errors: "process-gone", "process-unreadable". */
int workload_access_read(pid_t pid, struct workload_access *access, struct error *error);
void workload_access_done(struct workload_access *access);
