/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/due-hooks.h"

int criu_hooks_check(const struct criu_hooks *hooks, enum hook last, struct error *error)
{
    const uint32_t due[HOOK_COUNT] = {
        [HOOK_START] = 1,
        [HOOK_OPEN] = 1,
        [HOOK_SESSION] = hooks->processes,
        [HOOK_SOCKET] = hooks->processes,
        [HOOK_FORKED] = hooks->processes,
        [HOOK_THREADS] = hooks->threads,
        [HOOK_DETACH] = hooks->threads > 0,
    };

    for (enum hook hook = 0; hook <= last; hook++) {
        uint32_t fired = __atomic_load_n(&hooks->page->fired[hook], __ATOMIC_ACQUIRE);

        if (fired < due[hook])
            return error_set(error, "criu-hook", 0,
                             "The hook '%s' in CRIU has fired %u of %u times", hook_name(hook),
                             fired, due[hook]);
    }
    return 0;
}

int criu_hooks_at_stop(struct criu_hooks *hooks, enum criu_stop stop, struct error *error)
{
    static const enum hook last[] = {
        [CRIU_STOP_FROZEN] = HOOK_OPEN,     [CRIU_STOP_POST_DUMP] = HOOK_OPEN,
        [CRIU_STOP_PREPARED] = HOOK_OPEN,   [CRIU_STOP_NAMESPACES] = HOOK_OPEN,
        [CRIU_STOP_RESTORED] = HOOK_FORKED, [CRIU_STOP_READY] = HOOK_THREADS,
        [CRIU_STOP_DONE] = HOOK_DETACH,
    };
    int r = criu_hooks_check(hooks, last[stop], error);

    /* Calls before the first process exists must not make up for one that is missing later. */
    for (enum hook hook = HOOK_SESSION; stop == CRIU_STOP_PREPARED && hook < HOOK_COUNT; hook++)
        hooks->page->fired[hook] = 0;
    return r;
}
