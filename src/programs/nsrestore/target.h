/* SPDX-License-Identifier: Apache-2.0 */
/* Prepares the namespaces for the restored processes. They share the namespaces of the target,
 * except for a new mount namespace: a copy of the target's, with their own /proc, /dev/shm and
 * tmpfs mounts. */
#pragma once

#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/mounts.h"
#include "programs/nsrestore/plan.h"

struct target_covers;

struct target {
    int proc;                     /* the host's /proc, where all processes are visible */
    int host_mounts;              /* the host's mount namespace, from which CRIU is loaded */
    int mounts;                   /* the new mount namespace */
    uint64_t mount_inode;         /* its inode number */
    struct target_covers *covers; /* mounts below the target's /proc */
};

#define TARGET_INIT ((struct target){.proc = -1, .host_mounts = -1, .mounts = -1})

/* Joins the namespaces of the target and creates the new mount namespace. This process can't leave
 * them again. */
int target_enter(const struct plan *plan, struct target *ret_target, struct error *error);

/* Creates a /proc for the pid namespace of the caller, with the options of the mount `like` (may be
 * NULL). Returns a descriptor of the mount, which is not attached anywhere yet, or a negative
 * errno. */
int proc_make(const struct mount *like);

/* Records the mounts that hide or protect parts of the target's /proc. Must be called before /proc
 * is replaced. */
int target_find_covers(struct target *target, struct error *error);

/* Mounts a /proc for the pid namespace of a process, and hides or protects the same parts as in the
 * target. `first`: the id of the process on the host. `replaces`: removes the /proc that CRIU has
 * mounted for itself (host/criu/inside/core/inside.c). `settings`: leaves /proc/sys writable,
 * because CRIU still has to restore settings there; see target_protect_settings(). */
int target_mount_proc(const struct target *target, pid_t first, bool replaces, bool settings,
                      struct error *error);

/* Protects /proc/sys like in the target. */
int target_protect_settings(const struct target *target, struct error *error);

/* Kills all processes in the new mount namespace, except the caller and `spared`. Returns their
 * number. */
unsigned target_end_all(const struct target *target, pid_t spared);
