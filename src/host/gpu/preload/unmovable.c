/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/unmovable.h"

#include <stddef.h>

#include "host/gpu/memory/protocol.h"

enum { OBJECTS_MAXIMUM = 2048, MAPPINGS_MAXIMUM = 4096 };

/* An object exists as long as a handle or a mapping of it. */
struct unmovable_object {
    stasis_cu_handle handle; /* 0: unused */
    uint32_t kind, handles, mappings;
    bool shared;
};

struct unmovable_mapping {
    stasis_cu_pointer start; /* 0: unused */
    struct unmovable_object *object;
};

static struct unmovable_object objects[OBJECTS_MAXIMUM];
static struct unmovable_mapping mappings[MAPPINGS_MAXIMUM];
static size_t object_end, mapping_end; /* behind the last that was ever used */
static uint32_t kinds;                 /* the answer, which is read without a lock */
static uint32_t kinds_unlisted;        /* of objects for which there was no room */

static struct unmovable_object *find_object(stasis_cu_handle handle)
{
    for (size_t i = 0; handle && i < object_end; i++) {
        if (objects[i].handle == handle)
            return &objects[i];
    }
    return NULL;
}

static void update_kinds(void)
{
    uint32_t all = kinds_unlisted;

    for (size_t i = 0; i < object_end; i++) {
        if (objects[i].handle && objects[i].shared)
            all |= objects[i].kind;
    }
    __atomic_store_n(&kinds, all, __ATOMIC_RELEASE);
}

void unmovable_add(stasis_cu_handle handle, uint32_t kind, bool shared)
{
    struct unmovable_object *object = find_object(handle);
    size_t index = 0;

    while (!object && index < object_end && objects[index].handle)
        index++;
    if (!object && index == OBJECTS_MAXIMUM) {
        /* It is unknown when such an object ends, so the process can't be saved any more. */
        kinds_unlisted |= kind;
    } else if (!object) {
        object = &objects[index];
        *object = (struct unmovable_object){.handle = handle, .kind = kind};
        object_end = index == object_end ? index + 1 : object_end;
    }
    if (object) {
        object->handles++;
        object->shared = object->shared || shared;
    }
    update_kinds();
}

void unmovable_set_kind(stasis_cu_handle handle, uint32_t kind)
{
    struct unmovable_object *object = find_object(handle);

    if (object)
        object->kind = kind;
    update_kinds();
}

void unmovable_share(stasis_cu_handle handle)
{
    struct unmovable_object *object = find_object(handle);

    if (object)
        object->shared = true;
    update_kinds();
}

void unmovable_retain(stasis_cu_handle handle)
{
    struct unmovable_object *object = find_object(handle);

    if (object)
        object->handles++;
}

static void drop_unused(struct unmovable_object *object)
{
    if (object->handles == 0 && object->mappings == 0)
        *object = (struct unmovable_object){.handle = 0};
    update_kinds();
}

void unmovable_release(stasis_cu_handle handle)
{
    struct unmovable_object *object = find_object(handle);

    if (!object || object->handles == 0)
        return;
    object->handles--;
    drop_unused(object);
}

void unmovable_map(stasis_cu_handle handle, stasis_cu_pointer start)
{
    struct unmovable_object *object = find_object(handle);
    size_t index = 0;

    while (index < mapping_end && mappings[index].start)
        index++;
    if (!object)
        return;
    object->mappings++; /* without room for the mapping, the object stays listed for ever */
    if (index == MAPPINGS_MAXIMUM)
        return;
    mappings[index] = (struct unmovable_mapping){.start = start, .object = object};
    mapping_end = index == mapping_end ? index + 1 : mapping_end;
}

void unmovable_unmap(stasis_cu_pointer start, uint64_t size)
{
    for (size_t i = 0; i < mapping_end; i++) {
        struct unmovable_object *object = mappings[i].object;

        if (!mappings[i].start || mappings[i].start - start >= size)
            continue;
        mappings[i].start = 0;
        object->mappings--;
        drop_unused(object);
    }
}

uint32_t unmovable_kinds(void)
{
    return __atomic_load_n(&kinds, __ATOMIC_ACQUIRE);
}
