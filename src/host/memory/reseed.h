/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives each copy its own random numbers, by changing its memory before it runs. That runs no code
 * in it, takes no lock and makes no system call there. The checkpoint has found the addresses
 * (host/memory/generator-search.h):
 *
 * "flags" are four bytes by which a library notices a fork. They become zero, and it seeds itself
 * again at its next use. "twisters" are states of Python's generator, which are replaced.
 */
#pragma once

#include <jansson.h>

#include "base/basic/reporter.h"
#include "host/memory/select.h"

/* Of the manifest: [{"pid", "flags": [ADDRESS], "twisters": [ADDRESS]}]. */
#define RESEED_MEMBER "generators"

/* Of the manifest: the names of generators that get no new seed, for people. */
#define RESEED_SHARED_MEMBER "shared_generators"

struct reseed_request {
    const json_t *list; /* that member, which is untrusted; NULL in snapshots of older releases */
    int images;         /* directory of CRIU's images: they say which memory a process has */
    const struct memory_process *processes; /* restored and stopped, with all their memory */
    size_t count;
    /* Twisters that were equal stay so, also in other restores with this text. NULL: a random one.
     */
    const char *salt;
    struct reporter *reporter;
};

/* A change that the kernel refuses is only a note, because the copy works without it. Errors:
 * "snapshot-manifest", "criu-images", "out-of-memory", "system". */
int reseed_processes(const struct reseed_request *request, struct error *error);
