/* SPDX-License-Identifier: Apache-2.0 */
/* Translates owners between the ids inside a container and those outside, also within extended
 * attributes. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "host/files/rootfs.h"

enum { ATTRIBUTE_MAXIMUM = 64 << 10 }; /* XATTR_SIZE_MAX, XATTR_LIST_MAX */

/* Each returns false if the map has no such id; `ret` is set only on success. */
bool id_to_inside(const struct id_map *map, uint32_t outside, uint32_t *ret);
bool id_to_outside(const struct id_map *map, uint32_t inside, uint32_t *ret);

/* Like id_to_inside(), for comparisons: returns UINT32_MAX, which no user has, for an id that is
 * not mapped. */
uint32_t id_as_inside(const struct id_map *map, uint32_t outside);

/* Returns whether an extended attribute belongs to the file, rather than to the machine that the
 * file is on. */
bool attribute_is_kept(const char *name);

/*
 * Translates the ids within the value of an attribute (POSIX ACLs, file capabilities) in place. The
 * buffer must have room for 4 more bytes. Returns 0; 1 if the attribute has no effect in the
 * container and should be left out; -EOVERFLOW if an id is not mapped; -EINVAL if the value is
 * malformed.
 */
int attribute_to_inside(const struct rootfs_ids *ids, const char *name, void *value,
                        size_t *length);
int attribute_to_outside(const struct rootfs_ids *ids, const char *name, void *value,
                         size_t *length);

/* Returns the capabilities that a program with this value of "security.capability" gives to every
 * user of the container who starts it, one bit for each. 0 also for a malformed value. */
uint64_t attribute_capabilities(const struct rootfs_ids *ids, const void *value, size_t length);
