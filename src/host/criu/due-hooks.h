/* SPDX-License-Identifier: Apache-2.0 */
/* How often each hook in CRIU is due (host/criu/inside/core/hooks.h), and until when. For
 * session.c. */
#pragma once

#include "host/criu/inside/core/hooks.h"
#include "host/criu/session.h"

struct criu_hooks {
    struct hook_page *page;      /* shared with CRIU */
    uint32_t processes, threads; /* in the images of a restore */
};

/* Checks that the hooks up to `last` have fired as often as they were due. "criu-hook". */
int criu_hooks_check(const struct criu_hooks *hooks, enum hook last, struct error *error);

/* Checks those that come before a stop. Call it at each one. "criu-hook". */
int criu_hooks_at_stop(struct criu_hooks *hooks, enum criu_stop stop, struct error *error);
