/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hooks: calls of CRIU that this library takes for a certain step of CRIU's work. Another CRIU may
 * not make such a call, and a restore would then lack a part without any error.
 *
 * So the library counts each hook in memory that CRIU's processes share with the session
 * (host/criu/due-hooks.h). The session knows from the images how often each is due, and compares
 * the numbers where CRIU stops. Only HOOK_DETACH comes after the last stop, when the processes run.
 * But it is due in the trial, too (host/criu/trial.h), so a CRIU that lacks it gets no snapshot of
 * a user.
 *
 * In a build with fault points (base/basic/fault.h), STASIS_FAULT=hook-NAME turns a hook off.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum hook {
    HOOK_START,   /* once: the library is loaded, and has prepared CRIU for a request (inside.c) */
    HOOK_OPEN,    /* at least once: CRIU opens files through this library (files.c) */
    HOOK_SESSION, /* each process exists (quirks/subreapers.c) */
    HOOK_SOCKET,  /* each process binds its socket for descriptors (confine/transport.c) */
    HOOK_FORKED,  /* each process has forked its children (memory/fork-pool.c) */
    HOOK_THREADS, /* each thread leaves CRIU's code, and is noted (ptrace.c) */
    HOOK_DETACH,  /* at least once: these threads are finished before the first runs (ptrace.c) */
    HOOK_COUNT,
};

static inline const char *hook_name(enum hook hook)
{
    static const char *const names[HOOK_COUNT] = {"start",  "open",    "session", "socket",
                                                  "forked", "threads", "detach"};

    return names[hook];
}

struct hook_page {
    uint32_t fired[HOOK_COUNT];
};

/* Maps the page and counts HOOK_START. Hooks before it are not counted. */
void hooks_begin(void);

/* Counts a hook. Returns whether it is to do its work, which only a fault point prevents. */
bool hook_fire(enum hook hook);
