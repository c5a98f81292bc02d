/* SPDX-License-Identifier: Apache-2.0 */
/* What `snapshotctl run --auto` is asked to start (docs/reference/flag.md). */
#pragma once

#include <jansson.h>

#include "host/engine/profile.h"
#include "host/workload/start.h"
#include "programs/snapshotctl/invocation.h"

/* How long a program may take to get ready, unless its profile says otherwise. */
enum { AUTO_READY_SECONDS = 1800 };

/* A start that is still busy after that time gets it again, up to this many times in all. */
enum { AUTO_READY_ROUNDS = 4 };

/* Everything is borrowed. */
struct auto_request {
    const struct invocation *invocation;
    const struct workload_request *workload;
    const json_t *command;     /* its arguments, in UTF-8 */
    const json_t *environment; /* all that it gets, as NAME=VALUE; of two, the later one counts */
    struct engine_choice engine;
    const json_t *profile; /* NULL: none applies */
};
