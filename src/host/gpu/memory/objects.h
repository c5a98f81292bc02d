/* SPDX-License-Identifier: Apache-2.0 */
/* Objects: the pieces of device memory that a process has handed over, in their order. In a
 * snapshot they form one sequence of bytes without gaps. The start of an extent of device memory is
 * an offset in that sequence. */
#pragma once

#include <jansson.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "host/gpu/memory/vault.h"

struct device_objects {
    struct vault_header header;
    struct vault_object *list; /* owned; header.count objects */
    uint64_t bytes;
    struct device_same *same; /* owned; only from a manifest */
    size_t same_count;
};

/* An object that several processes share. Another process has saved it. */
struct device_same {
    uint32_t object;
    pid_t process; /* id of the other process in CRIU's images */
    uint32_t of_object;
};

/* Called for each object in order, which is the last one in `objects` so far, and in `bytes`. The
 * descriptor is closed afterwards, unless the function takes it over and leaves -1. */
typedef int device_object_visit(void *context, const struct device_objects *objects, uint32_t index,
                                int *fd, struct error *error);

/* Reads a vault. `visit` may be NULL. The caller releases the objects. "gpu-memory-failed", or the
 * first error of `visit`. */
int device_objects_look(int vault, device_object_visit *visit, void *context,
                        struct device_objects *ret_objects, struct error *error);

/* Formats the objects: {"gpus": [UUID, …], "objects": [[GPU, BYTES, number of equal objects in a
 * row], …]}. */
json_t *device_objects_to_json(const struct device_objects *objects);

/* Parses such an object. -EINVAL "snapshot-manifest" for values that no process can have had. */
int device_objects_from_json(const json_t *json, struct device_objects *ret_objects,
                             struct error *error);

void device_objects_done(struct device_objects *objects);
