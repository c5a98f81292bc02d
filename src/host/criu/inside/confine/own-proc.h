/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A /proc for CRIU alone.
 *
 * CRIU believes what /proc says, and finds its own images by /proc/self/fd. Processes of a
 * container may be able to mount something else there. So CRIU gets a /proc of its own:
 *
 * - For a restore the mount namespace is a new one, and the new /proc is mounted over the old.
 * - To save a container CRIU works in the mount namespace of that container. There the new /proc is
 *   mounted nowhere, and CRIU's paths in /proc are looked up from its descriptor.
 */
#pragma once

#include <stdbool.h>

/* A detached /proc of the pid namespace in which CRIU works; -1 on failure. */
int own_proc_make(void);

/* Mounts it over /proc, and closes it. Ends CRIU on failure. */
void own_proc_mount(int proc);

/* From here on paths in /proc are looked up in it. Ends CRIU on failure. */
void own_proc_use(int proc);

/* Translates a path in /proc for the *at() system calls: `*directory` becomes the detached /proc,
 * and `*path` relative to it. Returns false, and changes nothing, for other paths and where /proc
 * itself can be trusted. */
bool own_proc_resolve(int *directory, const char **path);
