/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps descriptors of memory that has returned, in groups (host/gpu/memory/vault.h). So hundreds
 * of objects need only a few of the program's descriptors. */
#pragma once

#include <stddef.h>

#include "host/gpu/memory/vault.h"

/* Sets a group, and takes over its descriptor. */
void groups_set(int number, int group);

/* Keeps a duplicate of a descriptor, and returns its group and slot. Returns 0 or a negative
 * errno. */
int groups_keep(int fd, int *ret_number, uint32_t *ret_slot);

/* Removes the descriptor at `slot`. The others keep their slots. Also removes those for which that
 * has failed before, and only these if `number` is -1. */
void groups_remove(int number, uint32_t slot);

/* Closes all groups. */
void groups_clear(void);

/* For reading descriptors of several objects. One group is open at a time. */
struct groups_look {
    int number, count;
    int fds[VAULT_GROUP];
};

#define GROUPS_LOOK_INIT \
    {                    \
        .number = -1     \
    }

/* Returns a descriptor, which the caller closes, or a negative errno. */
int groups_take(struct groups_look *look, int number, uint32_t slot);
void groups_look_end(struct groups_look *look);
