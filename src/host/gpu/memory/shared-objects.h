/* SPDX-License-Identifier: Apache-2.0 */
/* Device memory that several processes of a tree share. Each process hands over the descriptor by
 * which it has exported or imported the memory. If two of them are the same open file for the
 * kernel (kcmp(2)), they are the same memory. It is saved once, and restored as one object. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "host/gpu/memory/vault.h"

enum { SHARED_OBJECTS_MAXIMUM = 16384 };

/* An object that may be shared, as one process has it. */
struct shared_object {
    uint32_t process, object; /* indexes of the process, and of the object in it */
    /* If it is imported, its GPU may be wrong, and its size is as far as the process has mapped it.
     */
    struct vault_object described;
    /* The largest object with the same memory, whose bytes and GPU are saved; itself: it is that
     * one. */
    uint32_t of_process, of_object;
    int fd;
};

struct shared_objects {
    uint32_t count;
    uint32_t unmatched; /* objects that processes outside the list may have, too */
    struct shared_object list[SHARED_OBJECTS_MAXIMUM];
};

/* Adds an object, in the order of processes and objects, and takes over its descriptor. Returns 0,
 * or -E2BIG when there are too many. */
int shared_objects_add(struct shared_objects *objects, uint32_t process, uint32_t object,
                       const struct vault_object *described, int fd);

/* Finds out which objects are the same. */
void shared_objects_find(struct shared_objects *objects);

/* Closes all descriptors. */
void shared_objects_close(struct shared_objects *objects);

/* The entry of an object whose memory another process has saved; NULL: the process itself has. */
const struct shared_object *shared_objects_original(const struct shared_objects *objects,
                                                    uint32_t process, uint32_t object);
