/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/controller/reported.h"

#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"

#define OPAQUE ((object_version)1 << 63)

enum { TEXTS_MAXIMUM = 2048 };

struct key {
    const char *namespace, *name;
};

object_version object_version_of(const char *text)
{
    uint64_t number;

    if (!*text)
        return 0;
    if (text_to_uint64(text, &number) == 0 && number < OPAQUE)
        return number;
    /* The API does not promise numbers. Other versions can only be compared for equality. */
    return hash_text(text) | OPAQUE;
}

bool object_version_is_old(object_version a, object_version b)
{
    return a > 0 && !(a & OPAQUE) && !(b & OPAQUE) && a <= b;
}

static uint64_t hash_key(const char *namespace, const char *name)
{
    return hash_text(namespace) * 3 + hash_text(name);
}

static bool is_key(const struct hash_node *node, const void *context)
{
    const struct reported_object *entry = (const struct reported_object *)node;
    const struct key *key = context;

    return text_equal(reported_name(entry), key->name) &&
           text_equal(reported_namespace(entry), key->namespace);
}

struct reported_object *reported_find(const struct reported_objects *reported,
                                      const char *namespace, const char *name)
{
    const struct key key = {namespace, name};

    return (struct reported_object *)hash_find(&reported->table, hash_key(namespace, name), is_key,
                                               &key);
}

struct reported_object *reported_add(struct reported_objects *reported, const char *namespace,
                                     const char *name, const char *uid)
{
    size_t namespace_size = strlen(namespace) + 1, name_size = strlen(name) + 1;
    size_t uid_size = strlen(uid) + 1, size = namespace_size + name_size + uid_size;
    struct reported_object *entry;

    if (size > TEXTS_MAXIMUM)
        return NULL;
    entry = allocate(sizeof *entry + size);
    entry->name_at = (uint16_t)namespace_size;
    entry->uid_at = (uint16_t)(namespace_size + name_size);
    memcpy(entry->text, namespace, namespace_size);
    memcpy(entry->text + entry->name_at, name, name_size);
    memcpy(entry->text + entry->uid_at, uid, uid_size);
    entry->previous = reported->last;
    *(reported->last ? &reported->last->next : &reported->first) = entry;
    reported->last = entry;
    hash_insert(&reported->table, &entry->node, hash_key(namespace, name));
    return entry;
}

void reported_remove(struct reported_objects *reported, struct reported_object *entry)
{
    hash_remove(&reported->table, &entry->node);
    *(entry->next ? &entry->next->previous : &reported->last) = entry->previous;
    *(entry->previous ? &entry->previous->next : &reported->first) = entry->next;
    free(entry);
}

void reported_done(struct reported_objects *reported)
{
    while (reported->first)
        reported_remove(reported, reported->first);
    hash_done(&reported->table);
}
