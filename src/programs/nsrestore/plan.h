/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and checks the plan of a restore, which base/protocol/nsrestore.h describes. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/protocol/nsrestore.h"
#include "host/criu/launch.h"

struct plan_mount {
    int fd;
    const char *point;
};

struct plan {
    json_t *json; /* owns all strings */
    int process, carrier, control;
    int holder; /* keeps the target's processes stopped while open; -1: this process runs in the
                   target */
    const char *namespaces[16];
    size_t namespace_count;
    struct plan_mount mounts[NSRESTORE_DESCRIPTORS_MAXIMUM];
    size_t mount_count;
    int inherited[NSRESTORE_DESCRIPTORS_MAXIMUM];
    struct criu_launch criu;
};

/* "usage": the plan is invalid. */
int plan_read(int fd, struct plan *ret_plan, struct error *error);
void plan_done(struct plan *plan);
