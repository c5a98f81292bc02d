/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets this thread create files for a container with the credentials of their creator, a process of
 * that container. Only file system ids, groups and effective capabilities change. The real and
 * effective ids stay, so processes of the container can neither signal nor trace this thread.
 */
#pragma once

#include <linux/capability.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "host/files/rootfs.h"

/* The previous credentials of the thread. */
struct impersonation {
    bool changed;
    uid_t user;
    gid_t group;
    int securebits; /* -1: not changed */
    gid_t *groups;
    size_t group_count;
    struct __user_cap_data_struct capabilities[_LINUX_CAPABILITY_U32S_3];
};

#define IMPERSONATION_INIT ((struct impersonation){.securebits = -1})

/* Returns whether `creator` is unprivileged: it may only do what owners and modes of files permit.
 * False for NULL. */
bool creator_is_unprivileged(const struct credentials *creator);

/*
 * Takes on the file system credentials of `creator`, without capabilities, if it is unprivileged.
 * Otherwise takes on those of root in a container with `ids`, and keeps the capabilities of this
 * process. Returns 0 or a negative errno; after a failure nothing may be written. Undo it with
 * impersonation_end().
 */
int impersonate_creator(const struct rootfs_ids *ids, const struct credentials *creator,
                        struct impersonation *ret);

/* Restores the previous credentials. For CLEANUP(). */
void impersonation_end(struct impersonation *impersonation);
