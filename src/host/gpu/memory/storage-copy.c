/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/storage-copy.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#include "base/basic/text.h"
#include "data/bulk/sink.h"
#include "host/gpu/memory/fill.h"
#include "host/gpu/memory/pieces.h"
#include "host/gpu/memory/zeros.h"

enum { BUFFERS = 4 * STORED_SHARDS, GRANULE = 2 << 20 };

int mapping_gpus_open(struct mapping_gpus *gpus, struct error *error)
{
    int count = 0, r = gpus->ready ? 0 : gpus_open(&gpus->gpus, error);

    if (r < 0 || gpus->ready)
        return r;
    (void)gpus->gpus.driver.device_get_count(&count);
    for (int i = 0; r >= 0 && i < count; i++) {
        struct stasis_cu_uuid uuid;
        stasis_cu_device device;

        if (gpus->gpus.driver.device_get(&device, i) == STASIS_CU_SUCCESS &&
            gpus->gpus.driver.device_get_uuid(&uuid, device) == STASIS_CU_SUCCESS)
            r = gpus_require(&gpus->gpus, &uuid, error);
    }
    if (r >= 0 && gpus->gpus.count == 0)
        r = error_set(error, "cuda-gpu-missing", ENODEV, "There is no GPU");
    if (r >= 0)
        r = pinned_make(&gpus->gpus, (size_t)BUFFERS * ZEROS_PIECE, &gpus->pinned, error);
    gpus->ready = r >= 0;
    return r < 0 ? r : 0;
}

/* Finds the GPU of a mapping by the context of its stream. The driver does not name it in another
 * way. */
static int find_gpu(const struct gpus *gpus, const struct stasis_cu_checkpoint_mapping *mapping,
                    struct error *error)
{
    stasis_cu_context context = NULL;
    stasis_cu_result result = gpus->functions.stream_get_context(mapping->stream, &context);

    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuStreamGetCtx", result, error);
    for (size_t i = 0; i < gpus->count; i++) {
        if (gpus->list[i].context == context)
            return (int)i;
    }
    return error_set(error, "cuda-gpu-missing", ENODEV,
                     "The driver has mapped device memory on an unknown GPU");
}

static uint64_t whole_granules(uint64_t size)
{
    return (size + GRANULE - 1) / GRANULE * GRANULE;
}

/* --- out --- */

static int describe_mappings(const struct gpus *gpus,
                             const struct stasis_cu_checkpoint_storage *storage, pid_t inner,
                             struct device_piece *pieces, struct device_objects *objects,
                             struct error *error)
{
    if (storage->mapping_count > VAULT_GPUS)
        return error_set(error, "gpu-memory-failed", E2BIG, "The process uses too many GPUs");
    for (unsigned i = 0; i < storage->mapping_count; i++) {
        const struct stasis_cu_checkpoint_mapping *mapping = &storage->mappings[i];
        int gpu = find_gpu(gpus, mapping, error);

        if (gpu < 0)
            return gpu;
        if (mapping->size == 0 || mapping->size % EXTENT_ALIGNMENT)
            return error_set(error, "gpu-memory-failed", EINVAL,
                             "The driver has mapped %zu bytes of device memory", mapping->size);
        pieces[i] = (struct device_piece){.owner = inner,
                                          .start = objects->bytes,
                                          .gpu = (size_t)gpu,
                                          .pointer = mapping->pointer};
        objects->header.gpus[i] = gpus->list[gpu].uuid;
        objects->list[i] =
            (struct vault_object){.size = whole_granules(mapping->size), .gpu = (uint32_t)i};
        objects->bytes += objects->list[i].size;
        objects->header.count = objects->header.gpu_count = i + 1;
    }
    return 0;
}

int mappings_save(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                  pid_t inner, const struct stored_writer *writer,
                  struct device_objects *ret_objects, struct error *error)
{
    CLEANUP(free_bulk_sink) struct bulk_sink *sink = NULL;
    CLEANUP(device_objects_done)
    struct device_objects objects = {.list = allocate(VAULT_GPUS * sizeof *objects.list)};
    struct device_piece list[VAULT_GPUS];
    struct device_pieces pieces = {.gpus = &gpus->gpus, .list = list};
    uint64_t sizes[VAULT_GPUS], bytes = 0;
    int r = describe_mappings(&gpus->gpus, storage, inner, list, &objects, error);

    if (r < 0)
        return r;
    for (unsigned i = 0; i < storage->mapping_count; i++)
        bytes += sizes[i] = storage->mappings[i].size;
    r = bulk_sink_new(writer->bulk, STORED_SHARDS, device_pieces_identify, &pieces, &sink, error);
    if (r < 0)
        return r;
    /* The job for the previous process has not returned its buffers (pinned_put()). */
    gpus->pinned.used = 0;
    r = copy_run(&(struct copy_job){.sizes = sizes,
                                    .count = storage->mapping_count,
                                    .source = device_pieces_source(&pieces),
                                    .sink = bulk_sink_endpoint(sink, BULK_OMITS_ZEROS),
                                    .buffers = pinned_buffers(&gpus->pinned, ZEROS_PIECE, BUFFERS),
                                    .threads = STORED_SHARDS},
                 error);
    if (r == 0)
        r = bulk_sink_register(sink, bytes, error);
    if (r < 0)
        return r;
    *ret_objects = objects;
    objects.list = NULL;
    return 0;
}

/* --- in --- */

/* The recorded objects and their new locations. */
struct filling {
    uint64_t total; /* bytes */
    pid_t inner;
    size_t count;
    struct {
        uint64_t start, size;
        struct device_location location;
    } objects[VAULT_GPUS];
};

static int locate_stored_extent(void *context, const struct extent *extent, const atomic_bool *stop,
                                struct device_location *ret_location, struct error *error)
{
    const struct filling *filling = context;

    (void)stop;
    if (extent->owner != (uint64_t)filling->inner)
        return 0;
    for (size_t i = 0; i < filling->count; i++) {
        uint64_t offset = extent->start - filling->objects[i].start;

        if (extent->start < filling->objects[i].start || offset >= filling->objects[i].size ||
            extent->length > filling->objects[i].size - offset)
            continue;
        *ret_location = filling->objects[i].location;
        ret_location->pointer += offset;
        return 1;
    }
    return device_fill_misplaced(extent, error);
}

/* Finds the mapping on a GPU. */
static int find_mapping(const struct gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                        const struct stasis_cu_uuid *uuid, size_t *ret_gpu, struct error *error)
{
    for (unsigned i = 0; i < storage->mapping_count; i++) {
        int gpu = find_gpu(gpus, &storage->mappings[i], error);

        if (gpu < 0)
            return gpu;
        *ret_gpu = (size_t)gpu;
        if (memcmp(&gpus->list[gpu].uuid, uuid, sizeof *uuid) == 0)
            return (int)i;
    }
    return error_set(error, "gpu-memory-failed", ENODEV,
                     "The driver has not mapped the memory of every GPU");
}

static int plan_filling(const struct gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                        const struct device_objects *objects, const struct cuda_device_map *map,
                        struct filling *filling, struct error *error)
{
    uint64_t start = 0;

    if (objects->header.count != storage->mapping_count || objects->header.count > VAULT_GPUS)
        return error_set(error, "gpu-memory-failed", EINVAL,
                         "The process has memory on %u GPUs, and had it on %u",
                         storage->mapping_count, (unsigned)objects->header.count);
    for (uint32_t i = 0; i < objects->header.count; i++) {
        const struct vault_object *object = &objects->list[i];
        const struct stasis_cu_uuid *uuid =
            cuda_device_map_target(map, &objects->header.gpus[object->gpu]);
        size_t gpu;
        int found = find_mapping(gpus, storage, uuid, &gpu, error);

        if (found < 0)
            return found;
        if (whole_granules(storage->mappings[found].size) != object->size)
            return error_set(error, "gpu-memory-failed", EINVAL,
                             "The process has another amount of device memory than was saved");
        filling->objects[i].start = start;
        filling->objects[i].size = storage->mappings[found].size;
        filling->objects[i].location =
            (struct device_location){gpu, storage->mappings[found].pointer};
        filling->total += storage->mappings[found].size;
        filling->count = i + 1;
        start += object->size;
    }
    return 0;
}

int mappings_load(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                  pid_t inner, const struct bulk *bulk, const struct device_objects *objects,
                  const struct cuda_device_map *map, struct error *error)
{
    struct filling filling = {.inner = inner};
    /* This also brings a source back after an interrupted checkpoint. */
    struct device_fill fill = {.gpus = &gpus->gpus,
                               .bulk = bulk,
                               .find = locate_stored_extent,
                               .context = &filling,
                               .threads = STORED_SHARDS,
                               .ignores_interrupts = true};
    int r = plan_filling(&gpus->gpus, storage, objects, map, &filling, error);

    if (r == 0)
        r = device_fill_run(&fill, error);
    if (r < 0 || fill.done == filling.total)
        return r;
    (void)error_set(error, "snapshot-extents", 0, "The snapshot lacks device memory of process %d",
                    (int)inner);
    return -EBADMSG;
}

/* --- host memory --- */

static int copy_mapping(const struct gpus *gpus, const struct stasis_cu_checkpoint_mapping *mapping,
                        const struct kept_mapping *kept, bool out, struct error *error)
{
    const struct driver_functions *cuda = &gpus->functions;
    stasis_cu_result result = cuda->ctx_set_current(gpus->list[kept->gpu].context);

    if (result == STASIS_CU_SUCCESS)
        result =
            out ? cuda->copy_to_host(kept->memory, mapping->pointer, kept->size, mapping->stream)
                : cuda->copy_to_device(mapping->pointer, kept->memory, kept->size, mapping->stream);
    if (result == STASIS_CU_SUCCESS)
        result = cuda->stream_synchronize(mapping->stream);
    return result == STASIS_CU_SUCCESS ? 0 : gpus_failed(gpus, "cuMemcpyAsync", result, error);
}

int mappings_keep(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                  struct kept_memory *ret_kept, struct error *error)
{
    CLEANUP(kept_memory_done) struct kept_memory kept = {.count = 0};

    for (unsigned i = 0; i < storage->mapping_count && i < VAULT_GPUS; i++) {
        const struct stasis_cu_checkpoint_mapping *mapping = &storage->mappings[i];
        int gpu = find_gpu(&gpus->gpus, mapping, error), r;
        /* Not from allocate(), which ends the program when there is no room: this may be as much as
         * a GPU has. */
        void *memory = gpu < 0 ? MAP_FAILED
                               : mmap(NULL, mapping->size, PROT_READ | PROT_WRITE,
                                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

        if (gpu < 0)
            return gpu;
        if (memory == MAP_FAILED)
            return error_set(error, "out-of-memory", errno, "No room for device memory");
        kept.list[kept.count] =
            (struct kept_mapping){.gpu = (size_t)gpu, .size = mapping->size, .memory = memory};
        r = copy_mapping(&gpus->gpus, mapping, &kept.list[kept.count++], true, error);
        if (r < 0)
            return r;
    }
    *ret_kept = kept;
    kept.count = 0;
    return 0;
}

int mappings_return(struct mapping_gpus *gpus, const struct stasis_cu_checkpoint_storage *storage,
                    const struct kept_memory *kept, struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < kept->count; i++) {
        const struct kept_mapping *mapping = &kept->list[i];
        size_t gpu;
        int found =
            find_mapping(&gpus->gpus, storage, &gpus->gpus.list[mapping->gpu].uuid, &gpu, error);

        if (found < 0)
            return found;
        if (storage->mappings[found].size != mapping->size)
            return error_set(error, "gpu-memory-failed", EINVAL,
                             "The process has another amount of device memory than before");
        r = copy_mapping(&gpus->gpus, &storage->mappings[found], mapping, false, error);
    }
    return r;
}

void kept_memory_done(struct kept_memory *kept)
{
    while (kept->count > 0) {
        kept->count--;
        (void)munmap(kept->list[kept->count].memory, kept->list[kept->count].size);
    }
}
