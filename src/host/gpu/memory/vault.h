/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A vault holds device memory that is passed between processes. Each piece of memory (object) has a
 * descriptor that the driver has created. The memory exists as long as one of its descriptors or
 * mappings.
 *
 * A vault keeps any number of these in a single descriptor. The objects are sent to sockets, up to
 * VAULT_GROUP to each, and these sockets are sent to one more socket. The sending ends are closed,
 * and nothing is ever received. Readers look at the messages with MSG_PEEK, which creates
 * duplicates of the descriptors and leaves the vault unchanged. So a duplicate of a vault gives
 * access to everything in it.
 *
 * This file needs nothing but the C library, because it is a part of the library in workloads.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include "host/gpu/driver/driver-abi.h"

enum {
    VAULT_GROUP = 128,  /* objects in one socket */
    VAULT_GROUPS = 250, /* sockets in a vault */
    VAULT_OBJECTS = VAULT_GROUP * VAULT_GROUPS,
    VAULT_GPUS = 64,
    VAULT_SHARED = 1, /* other processes may have the object, too */
    VAULT_ACCESS = 2,
    VAULT_ACCESS_GPUS = 30,
};

/* The process has imported the object from another one. Then `gpu` may be wrong: processes that see
 * different GPUs also number them differently. */
#define VAULT_IMPORTED (UINT32_C(1) << 31)

enum vault_sharing {
    VAULT_ONLY_IPC = 1,     /* this process has given it only to the openers */
    VAULT_SIZE_UNKNOWN = 2, /* it was imported and never mapped, so `size` is only a minimum */
};

struct vault_object {
    uint64_t size;
    uint8_t gpu; /* index in `gpus` of struct vault_header */
    /* The next two are 0 from older libraries. */
    uint8_t sharing;  /* enum vault_sharing */
    uint16_t openers; /* running processes that have opened it by legacy IPC */
    /* VAULT_SHARED, VAULT_IMPORTED, and VAULT_ACCESS << N for each GPU N of the header (below
     * VAULT_ACCESS_GPUS) that can access it besides its own. Older libraries set only the first. */
    uint32_t flags;
};

/* The body of the message with the groups. */
struct vault_header {
    uint32_t version;
    uint32_t count; /* number of objects in all groups; all but the last group are full */
    uint32_t gpu_count;
    uint32_t reserved;
    struct stasis_cu_uuid gpus[VAULT_GPUS];
};

/* A group is read as a whole, and a program may have few descriptors left. Between these two calls,
 * the process may have as many as its hard limit allows. */
void vault_raise_limit(struct rlimit *ret_before);
void vault_restore_limit(const struct rlimit *before);

/* Sends a message with descriptors, even if the user has more of them in sockets than a process may
 * have open. Never waits. Returns 0 or a negative errno. */
int vault_send(int socket, const struct msghdr *message);

/* Creates a group. The descriptors are duplicated, and stay the caller's. Returns the descriptor of
 * the group, or a negative errno. */
int vault_group_make(const int *fds, const struct vault_object *objects, size_t count);

/* Reads a group. `fds` and `objects` (may be NULL) have room for VAULT_GROUP entries. The caller
 * closes the descriptors. Returns the number of objects, or a negative errno. */
int vault_group_look(int group, int *fds, struct vault_object *objects);

/* The same for a vault of groups. */
int vault_make(const int *groups, size_t count, const struct vault_header *header);
int vault_look(int vault, int *groups, struct vault_header *ret_header);

/* Collects objects one by one, and creates groups and a vault from them. */
struct vault_packing {
    struct vault_header header; /* `count` is updated; the caller fills in the GPUs */
    size_t waiting;
    int fds[VAULT_GROUP];
    struct vault_object objects[VAULT_GROUP];
    int groups[VAULT_GROUPS];
    size_t group_count;
};

/* Adds an object. Takes over the descriptor, even if it fails. Returns 0 or a negative errno. */
int vault_pack(struct vault_packing *packing, int fd, const struct vault_object *object);

/* Returns the vault, or a negative errno (-ENODATA: there is no object). */
int vault_pack_end(struct vault_packing *packing);

/* Closes all descriptors that it still has. Call it in any case. */
void vault_packing_done(struct vault_packing *packing);

/* Returns the number of a GPU in the header. Adds it if it is new. -E2BIG when there are too
 * many. */
int vault_number_gpu(struct vault_header *header, const struct stasis_cu_uuid *uuid);
