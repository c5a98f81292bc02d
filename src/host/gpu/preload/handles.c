/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/handles.h"

#include <stdbool.h>
#include <unistd.h>

#include "host/gpu/preload/allocate.h"
#include "host/gpu/preload/descriptors.h"
#include "host/gpu/preload/driver.h"
#include "host/gpu/preload/memory.h"
#include "host/gpu/preload/service.h"
#include "host/gpu/preload/unmovable.h"

/* The upper bits of this library's handles. No handle of the driver has them. */
#define HANDLE_MARK UINT64_C(0x57a5150000000000)
#define HANDLE_MARK_BITS UINT64_C(0xffffff0000000000)
/* With the number of a logical endpoint, its entry in the list of unmovable.h. */
#define ENDPOINT_MARK UINT64_C(0x57a5160000000000)

static stasis_cu_handle handle_of(uint32_t object)
{
    return HANDLE_MARK | object;
}

/* The driver must not get a handle of this library, because it uses handles as addresses. */
static bool is_own_handle(stasis_cu_handle handle)
{
    return (handle & HANDLE_MARK_BITS) == HANDLE_MARK;
}

/* The object of a handle. NULL: the handle is the driver's, or its object was released. */
static struct memory_object *object_of(stasis_cu_handle handle, uint32_t *ret_index)
{
    if (!is_own_handle(handle))
        return NULL;
    *ret_index = (uint32_t)handle;
    return memory_object_at(*ret_index);
}

/* The driver's handle, for functions that only pass it on. 0 if the driver has no handle. */
static stasis_cu_handle real_handle(stasis_cu_handle handle)
{
    struct memory_object *object;
    uint32_t index;

    memory_lock();
    object = object_of(handle, &index);
    if (is_own_handle(handle))
        handle = object ? object->handle : 0;
    memory_unlock();
    return handle;
}

/* Adds an object of the program, and replaces its handle. Call it with the memory lock held. */
static int add_program_object(uint64_t size,
                              const struct stasis_cu_allocation_properties *properties,
                              stasis_cu_handle *handle)
{
    int object = memory_add_object(size, properties, *handle);

    if (object >= 0) {
        memory_object_at((uint32_t)object)->handles = 1;
        *handle = handle_of((uint32_t)object);
    }
    return object;
}

/* Not with a special usage, such as memory for sparse arrays. */
static bool is_movable(const struct stasis_cu_allocation_properties *properties)
{
    return properties->type == STASIS_CU_MEM_ALLOCATION_TYPE_PINNED &&
           properties->flags.usage == 0 &&
           properties->location.type == STASIS_CU_MEM_LOCATION_TYPE_DEVICE &&
           properties->location.id >= 0 && properties->location.id < MEMORY_DEVICES_MAXIMUM &&
           (properties->requested_handle_types | STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD) ==
               STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD;
}

/* Whether imported memory can leave the process. Drivers don't tell more about it, and its GPU may
 * be one that this process does not see. */
static bool is_movable_import(const struct stasis_cu_allocation_properties *properties)
{
    return properties->location.type == STASIS_CU_MEM_LOCATION_TYPE_DEVICE &&
           !(properties->requested_handle_types & STASIS_CU_MEM_HANDLE_TYPE_FABRIC);
}

static uint32_t kind_of(const struct stasis_cu_allocation_properties *properties)
{
    if (properties->requested_handle_types & STASIS_CU_MEM_HANDLE_TYPE_FABRIC)
        return GPUMEM_UNMOVABLE_FABRIC;
    return properties->location.type == STASIS_CU_MEM_LOCATION_TYPE_DEVICE ? GPUMEM_UNMOVABLE_OTHER
                                                                           : GPUMEM_UNMOVABLE_HOST;
}

/* Memory that could not leave the process is left to the driver, which can save it as long as no
 * other process has it. */
static stasis_cu_result create_unmovable(stasis_cu_handle *handle, size_t size,
                                         const struct stasis_cu_allocation_properties *properties,
                                         unsigned long long flags)
{
    stasis_cu_result result = driver.mem_create(handle, size, properties, flags);

    if (result == STASIS_CU_SUCCESS && properties->requested_handle_types) {
        memory_lock();
        unmovable_add(*handle, kind_of(properties), false);
        memory_unlock();
    }
    return result;
}

stasis_cu_result handles_mem_create(stasis_cu_handle *handle, size_t size,
                                    const struct stasis_cu_allocation_properties *properties,
                                    unsigned long long flags)
{
    struct stasis_cu_allocation_properties exportable;
    stasis_cu_result result;

    if (!handle || !properties || !service_is_ready())
        return driver.mem_create(handle, size, properties, flags);
    if (!is_movable(properties))
        return create_unmovable(handle, size, properties, flags);
    /* Memory can only leave the process if it can be exported. The program is shown the properties
     * that it has requested. */
    exportable = *properties;
    exportable.requested_handle_types = STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD;
    result = driver.mem_create(handle, size, &exportable, flags);
    if (result == STASIS_CU_ERROR_OUT_OF_MEMORY && allocate_await_freed()) {
        allocate_free_late();
        result = driver.mem_create(handle, size, &exportable, flags);
    }
    if (result == STASIS_CU_SUCCESS) {
        memory_lock();
        (void)add_program_object(size, properties, handle);
        memory_unlock();
    }
    /* Some machines, such as virtual ones with a part of a GPU, don't export any memory. */
    return result == STASIS_CU_SUCCESS || result == STASIS_CU_ERROR_OUT_OF_MEMORY
               ? result
               : create_unmovable(handle, size, properties, flags);
}

stasis_cu_result handles_mem_release(stasis_cu_handle handle)
{
    stasis_cu_result result = STASIS_CU_ERROR_INVALID_VALUE;
    struct memory_object *object;
    uint32_t index;

    memory_lock();
    if (!is_own_handle(handle)) {
        /* With the lock held: the driver may give the same handle to another thread at once, and
         * that one must not be removed from the list. */
        result = driver.mem_release(handle);
        if (result == STASIS_CU_SUCCESS)
            unmovable_release(handle);
        memory_unlock();
        return result;
    }
    object = object_of(handle, &index);
    if (object && object->handles > 0) {
        object->handles--;
        result = memory_drop_object(index);
    }
    memory_unlock();
    return result;
}

stasis_cu_result handles_mem_map(stasis_cu_pointer pointer, size_t size, size_t offset,
                                 stasis_cu_handle handle, unsigned long long flags)
{
    struct memory_mapping mapping = {.start = pointer, .size = size, .offset = offset};
    struct memory_object *object;
    stasis_cu_result result;

    memory_lock();
    object = object_of(handle, &mapping.object);
    if (is_own_handle(handle) && (!object || object->handles == 0)) {
        memory_unlock();
        return STASIS_CU_ERROR_INVALID_VALUE;
    }
    (void)driver.ctx_get_current(&mapping.context);
    result = driver.mem_map(pointer, size, offset, object ? object->handle : handle, flags);
    /* The size of imported memory is unknown. It is at least as large as the part that is
     * mapped. */
    if (object && result == STASIS_CU_SUCCESS) {
        object->size = offset + size > object->size ? offset + size : object->size;
        object->size_unknown = false;
    }
    if (object && result == STASIS_CU_SUCCESS && !memory_add_mapping(&mapping)) {
        (void)driver.mem_unmap(pointer, size);
        result = STASIS_CU_ERROR_OUT_OF_MEMORY;
    }
    if (!object && result == STASIS_CU_SUCCESS)
        unmovable_map(handle, pointer);
    memory_unlock();
    return result;
}

/* The program must not unmap allocations of cuMemAlloc, which the driver would refuse, too. */
static bool has_allocation(stasis_cu_pointer pointer, size_t size)
{
    struct memory_mapping *first;
    size_t count = memory_range(pointer, size, &first);

    for (size_t i = 0; i < count; i++) {
        if (first[i].requested > 0)
            return true;
    }
    return false;
}

stasis_cu_result handles_mem_unmap(stasis_cu_pointer pointer, size_t size)
{
    struct memory_mapping *first;
    stasis_cu_result result;

    memory_lock();
    result = has_allocation(pointer, size) ? STASIS_CU_ERROR_INVALID_VALUE
                                           : driver.mem_unmap(pointer, size);
    if (result == STASIS_CU_SUCCESS)
        unmovable_unmap(pointer, size);
    while (result == STASIS_CU_SUCCESS && memory_range(pointer, size, &first) > 0) {
        uint32_t object = first->object;

        memory_remove_mapping(first);
        (void)memory_drop_object(object);
    }
    memory_unlock();
    return result;
}

static void note_access(struct memory_mapping *mapping, const struct stasis_cu_access *access)
{
    uint64_t bit = UINT64_C(1) << (access->location.id % MEMORY_DEVICES_MAXIMUM);

    if (access->location.type != STASIS_CU_MEM_LOCATION_TYPE_DEVICE)
        return;
    mapping->readable &= ~bit;
    mapping->writable &= ~bit;
    if (access->flags == STASIS_CU_MEM_ACCESS_READWRITE)
        mapping->writable |= bit;
    else if (access->flags)
        mapping->readable |= bit;
}

stasis_cu_result handles_mem_set_access(stasis_cu_pointer pointer, size_t size,
                                        const struct stasis_cu_access *access, size_t count)
{
    struct memory_mapping *first;
    stasis_cu_result result;
    size_t mappings;

    memory_lock();
    result = has_allocation(pointer, size) ? STASIS_CU_ERROR_INVALID_VALUE
                                           : driver.mem_set_access(pointer, size, access, count);
    mappings = result == STASIS_CU_SUCCESS ? memory_range(pointer, size, &first) : 0;
    for (size_t i = 0; i < mappings; i++) {
        for (size_t k = 0; k < count; k++)
            note_access(&first[i], &access[k]);
    }
    memory_unlock();
    return result;
}

stasis_cu_result handles_mem_export(void *shareable, stasis_cu_handle handle, int type,
                                    unsigned long long flags)
{
    struct memory_object *object;
    uint32_t index;
    stasis_cu_result result;
    int fd = -1;

    memory_lock();
    if (!is_own_handle(handle)) {
        result = driver.mem_export(shareable, handle, type, flags);
        if (result == STASIS_CU_SUCCESS)
            unmovable_share(handle);
        memory_unlock();
        return result;
    }
    object = object_of(handle, &index);
    /* The driver does not export memory that was away and has returned. memory_export() has a
     * descriptor of it. */
    if (object && shareable && flags == 0 && type == STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD &&
        (object->properties.requested_handle_types & type))
        fd = memory_export(object);
    if (fd >= 0) {
        object->uncounted = true;
        descriptors_note(fd, index);
    }
    memory_unlock();
    if (fd < 0)
        return STASIS_CU_ERROR_INVALID_VALUE;
    *(int *)shareable = fd;
    return STASIS_CU_SUCCESS;
}

/* `fd`: the descriptor by which it was imported, if it is memory of that type. */
static void note_imported(stasis_cu_handle *handle, int type, int fd)
{
    struct stasis_cu_allocation_properties properties = {.location.type = 0};
    uint32_t kind = GPUMEM_UNMOVABLE_OTHER;
    int object = -1;

    /* Multicast objects have no properties. */
    if (driver.mem_get_properties(&properties, *handle) == STASIS_CU_SUCCESS)
        kind = kind_of(&properties);
    else
        properties.location.type = 0;
    if (type != STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD)
        kind = GPUMEM_UNMOVABLE_FABRIC;
    memory_lock();
    /* The size is unknown until the memory is mapped. Until then it counts as one unit, so that the
     * object is not taken for an unused one. */
    if (type == STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD && is_movable_import(&properties))
        object = add_program_object(MEMORY_GRANULE, &properties, handle);
    service_note_import();
    if (object < 0) {
        unmovable_add(*handle, kind, true);
    } else {
        memory_object_at((uint32_t)object)->size_unknown = true;
        memory_note_import(memory_object_at((uint32_t)object), fd);
    }
    memory_unlock();
}

stasis_cu_result handles_mem_import(stasis_cu_handle *handle, void *shareable, int type)
{
    stasis_cu_result result = driver.mem_import(handle, shareable, type);
    int fd = (int)(intptr_t)shareable, other = -1;

    /* The memory was away when this process got the descriptor. */
    if (result != STASIS_CU_SUCCESS && type == STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD)
        other = descriptors_resolve(fd);
    if (other >= 0)
        result = driver.mem_import(handle, (void *)(intptr_t)other, type);
    if (result == STASIS_CU_SUCCESS && service_is_ready())
        note_imported(handle, type, other >= 0 ? other : fd);
    if (other >= 0)
        (void)close(other);
    return result;
}

stasis_cu_result handles_mem_retain_handle(stasis_cu_handle *handle, void *address)
{
    stasis_cu_result result = STASIS_CU_SUCCESS;
    struct memory_mapping *mapping;

    memory_lock();
    mapping = memory_find((stasis_cu_pointer)(uintptr_t)address);
    /* The program takes this for memory of cuMemAlloc, which has no handle. */
    if (mapping && (mapping->requested > 0 || !handle)) {
        memory_unlock();
        return STASIS_CU_ERROR_INVALID_VALUE;
    }
    if (mapping) {
        memory_object_at(mapping->object)->handles++;
        *handle = handle_of(mapping->object);
    }
    if (!mapping) {
        result = driver.mem_retain_handle(handle, address);
        if (result == STASIS_CU_SUCCESS)
            unmovable_retain(*handle);
    }
    memory_unlock();
    return result;
}

stasis_cu_result handles_mem_get_properties(struct stasis_cu_allocation_properties *properties,
                                            stasis_cu_handle handle)
{
    struct memory_object *object;
    uint32_t index;

    memory_lock();
    object = object_of(handle, &index);
    if (object && properties)
        *properties = object->properties;
    memory_unlock();
    if (is_own_handle(handle))
        return object && properties ? STASIS_CU_SUCCESS : STASIS_CU_ERROR_INVALID_VALUE;
    return driver.mem_get_properties(properties, handle);
}

/* A process that makes a multicast object shares it with those of the other devices. */
stasis_cu_result handles_multicast_create(stasis_cu_handle *handle, const void *properties)
{
    stasis_cu_result result = driver.multicast_create(handle, properties);

    if (result == STASIS_CU_SUCCESS && service_is_ready()) {
        memory_lock();
        unmovable_add(*handle, GPUMEM_UNMOVABLE_MULTICAST, true);
        memory_unlock();
    }
    return result;
}

/* The first function that is called with an imported multicast object. */
stasis_cu_result handles_multicast_add_device(stasis_cu_handle handle, stasis_cu_device device)
{
    stasis_cu_result result = driver.multicast_add_device(handle, device);

    memory_lock();
    if (result == STASIS_CU_SUCCESS)
        unmovable_set_kind(handle, GPUMEM_UNMOVABLE_MULTICAST);
    memory_unlock();
    return result;
}

stasis_cu_result handles_multicast_bind_mem(stasis_cu_handle multicast, size_t offset,
                                            stasis_cu_handle handle, size_t handle_offset,
                                            size_t size, unsigned long long flags)
{
    return driver.multicast_bind_mem(multicast, offset, real_handle(handle), handle_offset, size,
                                     flags);
}

stasis_cu_result handles_multicast_bind_mem_v2(stasis_cu_handle multicast, stasis_cu_device device,
                                               size_t offset, stasis_cu_handle handle,
                                               size_t handle_offset, size_t size,
                                               unsigned long long flags)
{
    return driver.multicast_bind_mem_v2(multicast, device, offset, real_handle(handle),
                                        handle_offset, size, flags);
}

/* An endpoint would stay bound to the memory of before a checkpoint. */
static stasis_cu_result note_endpoint(uint32_t endpoint, stasis_cu_result result)
{
    if (result == STASIS_CU_SUCCESS && service_is_ready()) {
        memory_lock();
        unmovable_add(ENDPOINT_MARK | endpoint, GPUMEM_UNMOVABLE_OTHER, true);
        memory_unlock();
    }
    return result;
}

stasis_cu_result handles_endpoint_create(uint32_t endpoint, const void *properties)
{
    return note_endpoint(endpoint, driver.endpoint_create(endpoint, properties));
}

stasis_cu_result handles_endpoint_import(uint32_t endpoint, const void *handle, int type)
{
    return note_endpoint(endpoint, driver.endpoint_import(endpoint, handle, type));
}

stasis_cu_result handles_endpoint_destroy(uint32_t endpoint)
{
    stasis_cu_result result = driver.endpoint_destroy(endpoint);

    memory_lock();
    if (result == STASIS_CU_SUCCESS)
        unmovable_release(ENDPOINT_MARK | endpoint);
    memory_unlock();
    return result;
}

stasis_cu_result handles_endpoint_bind_mem(uint32_t endpoint, stasis_cu_device device,
                                           uint64_t offset, stasis_cu_handle handle,
                                           uint64_t handle_offset, uint64_t size,
                                           unsigned long long flags)
{
    stasis_cu_handle real = real_handle(handle);

    return handle && !real ? STASIS_CU_ERROR_INVALID_VALUE
                           : driver.endpoint_bind_mem(endpoint, device, offset, real, handle_offset,
                                                      size, flags);
}
