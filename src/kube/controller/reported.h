/* SPDX-License-Identifier: Apache-2.0 */
/* The names and versions of the objects that a reflector has reported. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "kube/controller/hash.h"

/* A resource version. All known servers use numbers, which can be ordered. Other texts are hashed
 * and can only be compared for equality. 0: no version. */
typedef uint64_t object_version;

object_version object_version_of(const char *text);

/* Whether `a` is known to be no newer than `b`. */
bool object_version_is_old(object_version a, object_version b);

struct reported_object {
    struct hash_node node;
    struct reported_object *next, *previous;
    object_version version;
    uint32_t generation; /* of the last list that contained it */
    uint16_t name_at, uid_at;
    char text[]; /* namespace, name, uid */
};

struct reported_objects {
    struct hash_table table;
    struct reported_object *first, *last; /* in the order of their creation */
};

struct reported_object *reported_find(const struct reported_objects *reported,
                                      const char *namespace, const char *name);

/* Returns NULL if the names are longer than a server accepts. */
struct reported_object *reported_add(struct reported_objects *reported, const char *namespace,
                                     const char *name, const char *uid);

void reported_remove(struct reported_objects *reported,
                     struct reported_object *entry); /* and frees it */
void reported_done(struct reported_objects *reported);

static inline const char *reported_namespace(const struct reported_object *entry)
{
    return entry->text;
}

static inline const char *reported_name(const struct reported_object *entry)
{
    return entry->text + entry->name_at;
}

static inline const char *reported_uid(const struct reported_object *entry)
{
    return entry->text + entry->uid_at;
}
