/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/copies.h"

#include <stdbool.h>

#include "host/gpu/preload/driver.h"
#include "host/gpu/preload/memory.h"

/* The contexts of both sides of a copy. */
struct sides {
    stasis_cu_context to, from;
};

static bool has_several_gpus(void)
{
    static int count; /* 0: not known yet */
    int known = __atomic_load_n(&count, __ATOMIC_RELAXED);

    if (known == 0 && driver.device_get_count(&known) == STASIS_CU_SUCCESS)
        __atomic_store_n(&count, known, __ATOMIC_RELAXED);
    return known > 1;
}

/* Whether a device can't use an address because this library has allocated it on another one. Sets
 * the context of memory that is listed. */
static bool is_out_of_reach(stasis_cu_pointer address, int device, stasis_cu_context *ret_context)
{
    const struct memory_mapping *mapping = memory_find(address);

    if (mapping)
        *ret_context = mapping->context;
    return mapping && mapping->requested > 0 && !(mapping->writable >> device & 1);
}

/* Whether only cuMemcpyPeer can do a copy, which uses the context of each side for its memory. */
static bool needs_both_contexts(stasis_cu_pointer to, stasis_cu_pointer from, struct sides *sides)
{
    bool to_is_far, from_is_far;
    int device;

    if (!has_several_gpus() || driver.ctx_get_device(&device) != STASIS_CU_SUCCESS ||
        device >= MEMORY_DEVICES_MAXIMUM)
        return false;
    *sides = (struct sides){.to = NULL};
    memory_lock();
    to_is_far = is_out_of_reach(to, device, &sides->to);
    from_is_far = is_out_of_reach(from, device, &sides->from);
    memory_unlock();
    if (!to_is_far && !from_is_far)
        return false;
    /* The other side may be a small allocation, which is the driver's. */
    if (!sides->to)
        (void)driver.pointer_get_attribute(&sides->to, STASIS_CU_POINTER_ATTRIBUTE_CONTEXT, to);
    if (!sides->from)
        (void)driver.pointer_get_attribute(&sides->from, STASIS_CU_POINTER_ATTRIBUTE_CONTEXT, from);
    return sides->to && sides->from;
}

static stasis_cu_result copy_now(stasis_cu_copy *copy, stasis_cu_copy_peer *copy_peer,
                                 stasis_cu_pointer to, stasis_cu_pointer from, size_t size)
{
    struct sides sides;

    return needs_both_contexts(to, from, &sides) ? copy_peer(to, sides.to, from, sides.from, size)
                                                 : copy(to, from, size);
}

static stasis_cu_result copy_later(stasis_cu_copy_async *copy, stasis_cu_copy_peer_async *copy_peer,
                                   stasis_cu_pointer to, stasis_cu_pointer from, size_t size,
                                   stasis_cu_stream stream)
{
    struct sides sides;

    return needs_both_contexts(to, from, &sides)
               ? copy_peer(to, sides.to, from, sides.from, size, stream)
               : copy(to, from, size, stream);
}

stasis_cu_result copies_copy(stasis_cu_pointer to, stasis_cu_pointer from, size_t size)
{
    return copy_now(driver.copy, driver.copy_peer, to, from, size);
}

stasis_cu_result copies_copy_ptds(stasis_cu_pointer to, stasis_cu_pointer from, size_t size)
{
    return copy_now(driver.copy_ptds, driver.copy_peer_ptds, to, from, size);
}

stasis_cu_result copies_copy_on_device(stasis_cu_pointer to, stasis_cu_pointer from, size_t size)
{
    return copy_now(driver.copy_on_device, driver.copy_peer, to, from, size);
}

stasis_cu_result copies_copy_on_device_ptds(stasis_cu_pointer to, stasis_cu_pointer from,
                                            size_t size)
{
    return copy_now(driver.copy_on_device_ptds, driver.copy_peer_ptds, to, from, size);
}

stasis_cu_result copies_copy_async(stasis_cu_pointer to, stasis_cu_pointer from, size_t size,
                                   stasis_cu_stream stream)
{
    return copy_later(driver.copy_async, driver.copy_peer_async, to, from, size, stream);
}

stasis_cu_result copies_copy_async_ptsz(stasis_cu_pointer to, stasis_cu_pointer from, size_t size,
                                        stasis_cu_stream stream)
{
    return copy_later(driver.copy_async_ptsz, driver.copy_peer_async_ptsz, to, from, size, stream);
}

stasis_cu_result copies_copy_on_device_async(stasis_cu_pointer to, stasis_cu_pointer from,
                                             size_t size, stasis_cu_stream stream)
{
    return copy_later(driver.copy_on_device_async, driver.copy_peer_async, to, from, size, stream);
}

stasis_cu_result copies_copy_on_device_async_ptsz(stasis_cu_pointer to, stasis_cu_pointer from,
                                                  size_t size, stasis_cu_stream stream)
{
    return copy_later(driver.copy_on_device_async_ptsz, driver.copy_peer_async_ptsz, to, from, size,
                      stream);
}

/* --- copies with attributes --- */

/* The arguments of cuMemcpyBatchAsync, and the form of it that the program has called. */
struct batch {
    stasis_cu_pointer *to, *from;
    size_t *sizes, count;
    struct stasis_cu_copy_attributes *attributes;
    size_t *firsts, attribute_count, *failed;
    stasis_cu_stream stream;
    bool v1;
    bool per_thread; /* the default stream is that of the thread */
};

/* cuMemcpyPeerAsync has no attributes. They are hints, except for one order of access. */
static stasis_cu_result copy_between_contexts(stasis_cu_pointer to, stasis_cu_pointer from,
                                              size_t size, const struct sides *sides,
                                              const struct stasis_cu_copy_attributes *attributes,
                                              stasis_cu_stream stream, bool per_thread)
{
    stasis_cu_copy_peer_async *copy =
        per_thread ? driver.copy_peer_async_ptsz : driver.copy_peer_async;
    stasis_cu_stream_synchronize *wait =
        per_thread ? driver.stream_synchronize_ptsz : driver.stream_synchronize;
    stasis_cu_result result = copy(to, sides->to, from, sides->from, size, stream);

    return result == STASIS_CU_SUCCESS && attributes->source_access_order ==
                                              STASIS_CU_MEMCPY_SRC_ACCESS_ORDER_DURING_API_CALL
               ? wait(stream)
               : result;
}

static stasis_cu_result submit_batch(const struct batch *batch)
{
    stasis_cu_copy_batch_v1 *copy_v1 =
        batch->per_thread ? driver.copy_batch_v1_ptsz : driver.copy_batch_v1;
    stasis_cu_copy_batch *copy = batch->per_thread ? driver.copy_batch_ptsz : driver.copy_batch;

    if (batch->v1)
        return copy_v1(batch->to, batch->from, batch->sizes, batch->count, batch->attributes,
                       batch->firsts, batch->attribute_count, batch->failed, batch->stream);
    return copy(batch->to, batch->from, batch->sizes, batch->count, batch->attributes,
                batch->firsts, batch->attribute_count, batch->stream);
}

/* A batch that lacks an argument is left to the driver, which refuses it. */
static bool batch_needs_both_contexts(const struct batch *batch)
{
    struct sides sides;

    if (!has_several_gpus() || !batch->to || !batch->from || !batch->sizes || !batch->attributes ||
        !batch->firsts || batch->attribute_count == 0)
        return false;
    for (size_t i = 0; i < batch->count; i++) {
        if (needs_both_contexts(batch->to[i], batch->from[i], &sides))
            return true;
    }
    return false;
}

static stasis_cu_result submit_part(const struct batch *batch, size_t index, size_t attribute)
{
    struct batch part = *batch;
    struct sides sides;
    size_t first = 0;

    part.to += index;
    part.from += index;
    part.sizes += index;
    part.attributes += attribute;
    part.firsts = &first;
    part.count = part.attribute_count = 1;
    return needs_both_contexts(*part.to, *part.from, &sides)
               ? copy_between_contexts(*part.to, *part.from, *part.sizes, &sides, part.attributes,
                                       part.stream, part.per_thread)
               : submit_batch(&part);
}

/* The copies of a batch have no order, so they may be submitted one by one. */
static stasis_cu_result copy_batch(const struct batch *batch)
{
    if (!batch_needs_both_contexts(batch))
        return submit_batch(batch);
    for (size_t i = 0, attribute = 0; i < batch->count; i++) {
        stasis_cu_result result;

        if (attribute + 1 < batch->attribute_count && batch->firsts[attribute + 1] == i)
            attribute++;
        result = submit_part(batch, i, attribute);
        if (result != STASIS_CU_SUCCESS && batch->failed)
            *batch->failed = i;
        if (result != STASIS_CU_SUCCESS)
            return result;
    }
    return STASIS_CU_SUCCESS;
}

stasis_cu_result copies_batch_v1(stasis_cu_pointer *to, stasis_cu_pointer *from, size_t *sizes,
                                 size_t count, struct stasis_cu_copy_attributes *attributes,
                                 size_t *firsts, size_t attribute_count, size_t *failed,
                                 stasis_cu_stream stream)
{
    return copy_batch(&(struct batch){to, from, sizes, count, attributes, firsts, attribute_count,
                                      failed, stream, .v1 = true, .per_thread = false});
}

stasis_cu_result copies_batch_v1_ptsz(stasis_cu_pointer *to, stasis_cu_pointer *from, size_t *sizes,
                                      size_t count, struct stasis_cu_copy_attributes *attributes,
                                      size_t *firsts, size_t attribute_count, size_t *failed,
                                      stasis_cu_stream stream)
{
    return copy_batch(&(struct batch){to, from, sizes, count, attributes, firsts, attribute_count,
                                      failed, stream, .v1 = true, .per_thread = true});
}

stasis_cu_result copies_batch(stasis_cu_pointer *to, stasis_cu_pointer *from, size_t *sizes,
                              size_t count, struct stasis_cu_copy_attributes *attributes,
                              size_t *firsts, size_t attribute_count, stasis_cu_stream stream)
{
    return copy_batch(&(struct batch){to, from, sizes, count, attributes, firsts, attribute_count,
                                      NULL, stream, .v1 = false, .per_thread = false});
}

stasis_cu_result copies_batch_ptsz(stasis_cu_pointer *to, stasis_cu_pointer *from, size_t *sizes,
                                   size_t count, struct stasis_cu_copy_attributes *attributes,
                                   size_t *firsts, size_t attribute_count, stasis_cu_stream stream)
{
    return copy_batch(&(struct batch){to, from, sizes, count, attributes, firsts, attribute_count,
                                      NULL, stream, .v1 = false, .per_thread = true});
}

stasis_cu_result copies_with_attributes(stasis_cu_pointer to, stasis_cu_pointer from, size_t size,
                                        struct stasis_cu_copy_attributes *attributes,
                                        stasis_cu_stream stream)
{
    struct sides sides;

    return attributes && needs_both_contexts(to, from, &sides)
               ? copy_between_contexts(to, from, size, &sides, attributes, stream, false)
               : driver.copy_with_attributes(to, from, size, attributes, stream);
}

stasis_cu_result copies_with_attributes_ptsz(stasis_cu_pointer to, stasis_cu_pointer from,
                                             size_t size,
                                             struct stasis_cu_copy_attributes *attributes,
                                             stasis_cu_stream stream)
{
    struct sides sides;

    return attributes && needs_both_contexts(to, from, &sides)
               ? copy_between_contexts(to, from, size, &sides, attributes, stream, true)
               : driver.copy_with_attributes_ptsz(to, from, size, attributes, stream);
}
