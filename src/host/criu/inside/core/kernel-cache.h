/* SPDX-License-Identifier: Apache-2.0 */
/*
 * /run/criu.kdat, the file in which CRIU caches what it has found out about the kernel. Without it
 * CRIU probes the kernel anew, which takes longer than saving a small process.
 *
 * Here the file is in a directory of Stasis on the host, one for each boot and each CRIU: a CRIU
 * removes the cache of another version. CRIU keeps its cache only on a tmpfs and leaves a temporary
 * file behind elsewhere, so that directory is presented to it as one.
 *
 * In a container CRIU must not have a directory of the host open: the images decide which names
 * CRIU creates, binds and removes, and "/proc/self/fd/N/.." is such a name. So CRIU gets a copy of
 * the cache there, and what it finds out is lost when it ends. On the host its first trial
 * (host/criu/trial.h) fills the cache.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Before CRIU enters a container. `contained`: it is going to. */
void kernel_cache_begin(bool contained);

/* Whether CRIU means its cache by a path: the file itself, or the temporary one that it renames. */
bool kernel_cache_has(const char *path);

/* open(2), rename(2) and unlink(2) for such a path. */
int kernel_cache_open(const char *path, int flags, mode_t mode);
int kernel_cache_rename(const char *from, const char *to);
int kernel_cache_unlink(const char *path);

/* Whether a descriptor is that of the cache which CRIU has just created. */
bool kernel_cache_is_new_file(int fd);
