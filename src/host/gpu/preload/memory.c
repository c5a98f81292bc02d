/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/memory.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "host/gpu/memory/vault.h"
#include "host/gpu/preload/descriptors.h"
#include "host/gpu/preload/driver.h"
#include "host/gpu/preload/groups.h"

/* Large, but pages that are not used need no memory. */
static struct memory_object objects[VAULT_OBJECTS];
static struct memory_mapping mappings[2 * VAULT_OBJECTS];
static size_t mapping_count;
static uint32_t object_end; /* index behind the last object that was ever used */
static pthread_mutex_t memory_mutex = PTHREAD_MUTEX_INITIALIZER;

void memory_lock(void)
{
    (void)pthread_mutex_lock(&memory_mutex);
}

void memory_unlock(void)
{
    (void)pthread_mutex_unlock(&memory_mutex);
}

void memory_forget(void)
{
    memory_mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    groups_clear(); /* else the memory would exist as long as the child */
}

int memory_add_object(uint64_t size, const struct stasis_cu_allocation_properties *properties,
                      stasis_cu_handle handle)
{
    uint32_t index = 0;

    while (index < object_end && objects[index].size > 0)
        index++;
    if (index == VAULT_OBJECTS)
        return -1;
    if (index == object_end)
        object_end++;
    objects[index] = (struct memory_object){
        .size = size, .handle = handle, .properties = *properties, .group = -1};
    return (int)index;
}

struct memory_object *memory_object_at(uint32_t index)
{
    return index < object_end && objects[index].size > 0 ? &objects[index] : NULL;
}

stasis_cu_result memory_drop_object(uint32_t index)
{
    struct memory_object *object = &objects[index];
    stasis_cu_result result;

    if (object->handles > 0 || object->mappings > 0)
        return STASIS_CU_SUCCESS;
    result = driver.mem_release(object->handle);
    groups_remove(object->group, object->slot);
    *object = (struct memory_object){.size = 0};
    return result;
}

/* Returns the number of mappings that begin before an address. */
static size_t find_position(stasis_cu_pointer address)
{
    size_t low = 0, high = mapping_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (mappings[middle].start < address)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct memory_mapping *memory_find(stasis_cu_pointer address)
{
    size_t position = find_position(address + 1);
    struct memory_mapping *mapping = position > 0 ? &mappings[position - 1] : NULL;

    return mapping && address - mapping->start < mapping->size ? mapping : NULL;
}

size_t memory_range(stasis_cu_pointer start, uint64_t size, struct memory_mapping **ret_first)
{
    size_t position = find_position(start);

    *ret_first = &mappings[position];
    return find_position(start + size) - position;
}

bool memory_add_mapping(const struct memory_mapping *mapping)
{
    size_t position = find_position(mapping->start);

    if (mapping_count == sizeof mappings / sizeof mappings[0])
        return false;
    memmove(&mappings[position + 1], &mappings[position],
            (mapping_count - position) * sizeof *mapping);
    mappings[position] = *mapping;
    mapping_count++;
    objects[mapping->object].mappings++;
    return true;
}

void memory_remove_mapping(struct memory_mapping *mapping)
{
    size_t position = (size_t)(mapping - mappings);

    objects[mapping->object].mappings--;
    mapping_count--;
    memmove(mapping, mapping + 1, (mapping_count - position) * sizeof *mapping);
}

stasis_cu_result memory_grant(const struct memory_mapping *mapping)
{
    struct stasis_cu_access access[MEMORY_DEVICES_MAXIMUM];
    size_t count = 0;

    for (int device = 0; device < MEMORY_DEVICES_MAXIMUM; device++) {
        uint64_t bit = UINT64_C(1) << device;

        if ((mapping->readable | mapping->writable) & bit)
            access[count++] = (struct stasis_cu_access){
                .location = {STASIS_CU_MEM_LOCATION_TYPE_DEVICE, device},
                .flags = mapping->writable & bit ? STASIS_CU_MEM_ACCESS_READWRITE : 1};
    }
    return count > 0 ? driver.mem_set_access(mapping->start, mapping->size, access, count)
                     : STASIS_CU_SUCCESS;
}

void memory_count(struct gpumem_reply *reply)
{
    reply->objects = reply->bytes = reply->foreign = 0;
    for (uint32_t i = 0; i < object_end; i++) {
        reply->objects += objects[i].size > 0;
        reply->bytes += objects[i].size;
        reply->foreign += objects[i].foreign;
    }
}

/* --- away and back --- */

static int report_driver_error(struct gpumem_reply *reply, const char *what,
                               stasis_cu_result result)
{
    (void)strncpy(reply->what, what, sizeof reply->what - 1);
    reply->driver = result;
    return -EREMOTEIO;
}

/* The driver's functions need a current context. Any will do; some of those in the list may be
 * destroyed. */
static void set_any_context(void)
{
    for (size_t i = mapping_count; i-- > 0;) {
        if (mappings[i].context && driver.ctx_set_current(mappings[i].context) == STASIS_CU_SUCCESS)
            return;
    }
}

/* Maps an object with access to it, or changes nothing. */
static stasis_cu_result map_object(const struct memory_mapping *mapping)
{
    stasis_cu_result result = driver.mem_map(mapping->start, mapping->size, mapping->offset,
                                             objects[mapping->object].handle, 0);

    if (result != STASIS_CU_SUCCESS)
        return result;
    result = memory_grant(mapping);
    if (result != STASIS_CU_SUCCESS)
        (void)driver.mem_unmap(mapping->start, mapping->size);
    return result;
}

static int unmap_all(struct gpumem_reply *reply)
{
    /* The program's addresses stay reserved when the memory is unmapped. So its pointers are valid
     * again when the memory is back. */
    for (size_t i = 0; i < mapping_count; i++) {
        stasis_cu_result result = driver.mem_unmap(mappings[i].start, mappings[i].size);

        if (result == STASIS_CU_SUCCESS)
            continue;
        while (i-- > 0)
            (void)map_object(&mappings[i]);
        return report_driver_error(reply, "cuMemUnmap", result);
    }
    return 0;
}

/* Returns a descriptor of an object, which the caller closes. */
static int export_object(const struct memory_object *object, struct groups_look *look,
                         struct gpumem_reply *reply)
{
    stasis_cu_result result;
    int fd = -1;

    if (object->group >= 0)
        return groups_take(look, object->group, object->slot);
    result = driver.mem_export(&fd, object->handle, STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD, 0);
    return result == STASIS_CU_SUCCESS
               ? fd
               : report_driver_error(reply, "cuMemExportToShareableHandle", result);
}

static void keep_descriptor(struct memory_object *object, int fd)
{
    struct rlimit limit;
    int group;
    uint32_t slot;

    object->foreign = true;
    if (object->group >= 0)
        return;
    vault_raise_limit(&limit);
    if (groups_keep(fd, &group, &slot) == 0) {
        object->group = group;
        object->slot = slot;
    }
    vault_restore_limit(&limit);
}

void memory_note_import(struct memory_object *object, int fd)
{
    struct stasis_cu_location *location = &object->properties.location;
    struct stasis_cu_uuid uuid;
    int current = 0;

    object->imported = true;
    descriptors_note(fd, (uint32_t)(object - objects));
    /* If this process does not see the GPU, the number means nothing here. Any GPU will do: the
     * other process hands over the same memory, and knows where it is. */
    if (driver.device_get_uuid(&uuid, location->id) != STASIS_CU_SUCCESS) {
        (void)driver.ctx_get_device(&current);
        location->id = current;
    }
    keep_descriptor(object, fd);
}

int memory_export(struct memory_object *object)
{
    struct groups_look look = GROUPS_LOOK_INIT;
    struct gpumem_reply ignored;
    struct rlimit limit;
    int fd = -1;

    vault_raise_limit(&limit);
    if (object->handle)
        fd = export_object(object, &look, &ignored);
    groups_look_end(&look);
    vault_restore_limit(&limit);
    if (fd < 0)
        return -1;
    keep_descriptor(object, fd);
    return fd;
}

/* Notes for each object which devices can access it. */
static void look_at_mappings(void)
{
    for (uint32_t i = 0; i < object_end; i++)
        objects[i].devices = 0;
    for (size_t i = 0; i < mapping_count; i++)
        objects[mappings[i].object].devices |= mappings[i].readable | mappings[i].writable;
}

/* Returns the number of a device in the vault, or a negative errno. */
static int number_device(struct vault_packing *packing, int device, struct gpumem_reply *reply)
{
    struct stasis_cu_uuid uuid;
    stasis_cu_result result = driver.device_get_uuid(&uuid, device);

    return result == STASIS_CU_SUCCESS ? vault_number_gpu(&packing->header, &uuid)
                                       : report_driver_error(reply, "cuDeviceGetUuid", result);
}

static uint32_t describe_access(struct vault_packing *packing, const struct memory_object *object)
{
    uint32_t flags = (object->foreign ? VAULT_SHARED : 0) | (object->imported ? VAULT_IMPORTED : 0);
    struct gpumem_reply ignored;

    for (int device = 0; device < MEMORY_DEVICES_MAXIMUM; device++) {
        int number;

        if (!(object->devices >> device & 1) || device == object->properties.location.id)
            continue;
        number = number_device(packing, device, &ignored);
        if (number >= 0 && number < VAULT_ACCESS_GPUS)
            flags |= (uint32_t)VAULT_ACCESS << number;
    }
    return flags;
}

/* Exports all memory, in the order of the objects. */
static int export_all(struct vault_packing *packing, struct gpumem_reply *reply)
{
    struct groups_look look = GROUPS_LOOK_INIT;
    int r = 0;

    look_at_mappings();
    for (uint32_t i = 0; r >= 0 && i < object_end; i++) {
        struct vault_object object = {.size = objects[i].size};

        if (object.size == 0)
            continue;
        r = number_device(packing, objects[i].properties.location.id, reply);
        object.gpu = (uint8_t)r;
        object.sharing = (uint8_t)((objects[i].uncounted ? 0 : VAULT_ONLY_IPC) |
                                   (objects[i].size_unknown ? VAULT_SIZE_UNKNOWN : 0));
        object.openers = objects[i].openers;
        object.flags = describe_access(packing, &objects[i]);
        if (r >= 0)
            r = export_object(&objects[i], &look, reply);
        if (r >= 0)
            r = vault_pack(packing, r, &object);
    }
    groups_look_end(&look);
    return r < 0 ? r : 0;
}

static void release_all_objects(void)
{
    for (uint32_t i = 0; i < object_end; i++) {
        if (objects[i].handle)
            (void)driver.mem_release(objects[i].handle);
        objects[i].handle = 0;
    }
    groups_clear();
}

int memory_hand_over(int *ret_vault, struct gpumem_reply *reply)
{
    static struct vault_packing packing; /* too large for the stack of the service thread */
    int vault = -1, r;

    packing = (struct vault_packing){.header = {.version = GPUMEM_PROTOCOL_VERSION}};
    set_any_context();
    /* The vault has to be complete before anything is unmapped and released: afterwards it is the
     * only reference to the memory. Until then an error changes nothing. */
    r = export_all(&packing, reply);
    if (r == 0)
        vault = r = vault_pack_end(&packing);
    vault_packing_done(&packing);
    if (vault >= 0)
        r = unmap_all(reply);
    if (r < 0) {
        if (vault >= 0)
            (void)close(vault);
        return r;
    }
    descriptors_hide();
    release_all_objects();
    *ret_vault = vault;
    return 0;
}

/* The vault has the objects in the order of this table. */
static int import_group(int group, int number, uint32_t *next, struct gpumem_reply *reply)
{
    struct vault_object described[VAULT_GROUP];
    int fds[VAULT_GROUP];
    int count = vault_group_look(group, fds, described), r = count < 0 ? count : 0;

    for (int slot = 0; slot < count; slot++) {
        stasis_cu_result result = STASIS_CU_SUCCESS;
        struct memory_object *object;

        while (*next < object_end && objects[*next].size == 0)
            ++*next;
        object = *next < object_end ? &objects[(*next)++] : NULL;
        /* An object that differs in size shows that the vault belongs to another process or another
         * snapshot. */
        if (r == 0 && (!object || object->size != described[slot].size))
            r = -EBADMSG;
        if (r == 0)
            result = driver.mem_import(&object->handle, (void *)(intptr_t)fds[slot],
                                       STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD);
        if (result != STASIS_CU_SUCCESS)
            r = report_driver_error(reply, "cuMemImportFromShareableHandle", result);
        if (r == 0) {
            object->group = number;
            object->slot = (uint32_t)slot;
        }
        (void)close(fds[slot]);
    }
    return r;
}

static int import_all(int vault, struct gpumem_reply *reply)
{
    struct vault_header header;
    int groups[VAULT_GROUPS];
    int count = vault_look(vault, groups, &header), r = count < 0 ? count : 0;
    uint32_t next = 0;

    for (int i = 0; i < count; i++) {
        if (r == 0)
            r = import_group(groups[i], i, &next, reply);
        groups_set(i, groups[i]);
    }
    while (r == 0 && next < object_end) {
        if (objects[next++].size > 0)
            r = -EBADMSG;
    }
    return r;
}

int memory_take_back(int vault, struct gpumem_reply *reply)
{
    int r;

    set_any_context();
    r = import_all(vault, reply);
    for (size_t i = 0; r == 0 && i < mapping_count; i++) {
        stasis_cu_result result = map_object(&mappings[i]);

        if (result == STASIS_CU_SUCCESS)
            continue;
        while (i-- > 0)
            (void)driver.mem_unmap(mappings[i].start, mappings[i].size);
        r = report_driver_error(reply, "cuMemMap", result);
    }
    /* The next attempt may come with another copy of the memory. */
    if (r < 0)
        release_all_objects();
    else
        descriptors_show();
    return r;
}
