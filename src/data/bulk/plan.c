/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/plan.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "data/bulk/model-files.h"
#include "data/copy/engine.h"
#include "data/format/chunks.h"

enum {
    SLICE_EXTENTS = 16,
    SLICE_EXTENTS_MAXIMUM = 256,   /* a slice has more than the former only to fill a run */
    SLICE_EXTENTS_IN_CHUNK = 4096, /* or to be much longer than the chunk in which it ends */
    SLICE_CUT_CHUNKS = 64,         /* so many times */
    FLIGHT_BYTES_MAXIMUM = 1 << 30,

    LOCAL_RUN_BYTES = 1 << 20, /* stays in the cache of the processor until the sink has it */
    QUEUED_READS = 8,          /* of each thread, with io_uring */

    /* The speed of a remote store comes from the number of reads, so they are smaller if a load
     * would otherwise have too few. */
    REMOTE_RUN_MINIMUM = 256 << 10,
};

unsigned bulk_threads(const struct bulk *bulk, enum blob_access access)
{
    unsigned threads = 0;

    for (size_t i = 0; threads == 0 && bulk->models && i < bulk->models->count; i++)
        threads = bulk->models->blobs->ops->threads(bulk->models->files[i], access);
    for (size_t i = 0; threads == 0 && i < bulk->index.shards.count; i++) {
        if (bulk->shards[i] && bulk->blobs->ops->threads)
            threads = bulk->blobs->ops->threads(bulk->shards[i], access);
    }
    return copy_threads(threads);
}

static uint64_t length_in_object(const struct load_plan *plan, const struct extent *extent)
{
    return plan->counts_stored ? extent_padded(extent) : extent->length;
}

/* Returns the stored length of the chunk that continues behind an extent, or 0. The reads of one
 * slice share such a chunk, but without a cache the next slice fetches it again. */
static uint64_t measure_cut_chunk(const struct load_plan *plan, const struct extent *extent)
{
    const struct blob *shard = plan->remote_shards ? plan->remote_shards[extent->shard] : NULL;
    const uint64_t end = extent->offset + extent_padded(extent);
    const struct chunk *chunk;

    if (!shard || !shard->chunks || end >= shard->chunks->bytes)
        return 0;
    chunk = chunk_at(shard->chunks, end);
    return chunk->start < end ? chunk->stored : 0;
}

static int select_extents(const struct extent_index *index, const struct bulk_load *load,
                          struct load_plan *plan, uint64_t *ret_stored, struct error *error)
{
    uint64_t stored = 0, total = 0;

    for (const struct extent *extent = index->extents; extent < index->extents + index->count;
         extent++) {
        int r = load->filter ? load->filter(load->context, extent, error) : 1;

        if (r < 0)
            return r;
        if (r == 0 || length_in_object(plan, extent) == 0)
            continue;
        if (__builtin_add_overflow(total, length_in_object(plan, extent), &total))
            return error_set(error, "snapshot-extents", EBADMSG, "The extents are too long");
        plan->extents[plan->count++] = *extent;
        stored += extent_padded(extent);
        if (extent->form == EXTENT_ZERO)
            continue;
        plan->buffer_size = MAX(plan->buffer_size, extent->length);
        plan->buffer_size = MAX(plan->buffer_size, extent_padded(extent));
    }
    *ret_stored = stored;
    return 0;
}

/* A small load has shorter slices, so that all threads get some. A sink with buffers of its own
 * needs longer to start a thread than that would save. */
static void divide_into_slices(struct load_plan *plan)
{
    const size_t share = plan->count / plan->threads / 2;
    const size_t wanted = plan->into_sink ? SLICE_EXTENTS : MIN(share, SLICE_EXTENTS);
    uint64_t stored = 0, cut = 0;

    for (size_t i = 0; i < plan->count; i++) {
        const struct extent *extent = &plan->extents[i];
        size_t count = i + 1 - plan->starts[plan->slices];
        bool is_full;

        plan->sizes[plan->slices] += length_in_object(plan, extent);
        stored += extent_padded(extent);
        if (extent->form != EXTENT_ZERO)
            cut = measure_cut_chunk(plan, extent);
        is_full =
            stored < cut * SLICE_CUT_CHUNKS
                ? count >= SLICE_EXTENTS_IN_CHUNK
                : count >= SLICE_EXTENTS_MAXIMUM || (count >= wanted && stored >= plan->run_bytes);
        if (i + 1 == plan->count || is_full) {
            plan->starts[++plan->slices] = i + 1;
            stored = 0;
        }
    }
}

int load_plan_make(const struct bulk *bulk, const struct bulk_load *load, struct load_plan *plan,
                   struct error *error)
{
    const bool remote = bulk->blobs->remote && !bulk->blobs->cached;
    const size_t slices = bulk->index.count + 1;
    const uint64_t step_memory = bulk->blobs->step_memory;
    const uint64_t flight_bytes = MIN(step_memory ? step_memory : UINT64_MAX, FLIGHT_BYTES_MAXIMUM);
    uint64_t stored = 0;
    struct blob_window window = {0};
    unsigned reads;
    int r;

    plan->buffer_size = EXTENT_ALIGNMENT;
    plan->remote_shards = remote ? bulk->shards : NULL;
    plan->counts_stored = !load->sink.write;
    plan->into_sink = load->sink.buffer && !remote;
    plan->extents = calloc(bulk->index.count + 1, sizeof *plan->extents);
    plan->starts = calloc(slices, sizeof *plan->starts);
    plan->sizes = calloc(slices, sizeof *plan->sizes);
    if (!plan->extents || !plan->starts || !plan->sizes)
        return error_set(error, "out-of-memory", ENOMEM, "The snapshot has too many extents");
    r = select_extents(&bulk->index, load, plan, &stored, error);
    if (r < 0)
        return r;
    plan->threads = load->threads ? copy_threads(load->threads) : bulk_threads(bulk, load->access);
    if (remote) {
        window = blob_remote_window(bulk->blobs, plan->threads);
        plan->run_bytes =
            MIN(MAX(stored / window.reads / 2, REMOTE_RUN_MINIMUM), window.read_bytes);
    } else { /* the buffer of a sink takes one extent */
        plan->run_bytes = plan->into_sink ? 0 : LOCAL_RUN_BYTES;
    }
    plan->buffer_size = roundup(MAX(plan->buffer_size, plan->run_bytes), (size_t)EXTENT_ALIGNMENT);
    divide_into_slices(plan);
    plan->threads = (unsigned)MIN(plan->threads, plan->slices);
    if (remote)
        reads = (unsigned)MIN(window.reads, window.reads * window.read_bytes / plan->buffer_size);
    else
        reads = (unsigned)MIN(plan->threads * (load->access == BLOB_QUEUED ? QUEUED_READS : 1),
                              flight_bytes / plan->buffer_size);
    plan->buffers = MAX(reads, !!plan->threads);
    return 0;
}

void load_plan_done(struct load_plan *plan)
{
    free(plan->extents);
    free(plan->starts);
    free(plan->sizes);
}

static bool continues_run(const struct load_plan *plan, const struct extent_run *run,
                          const struct extent *extent)
{
    if (extent->form == EXTENT_ZERO || !run->stored)
        return true;
    if (extent->shard != run->stored->shard || extent->offset != run->stored->offset + run->bytes)
        return false;
    return run->bytes + extent_padded(extent) <= plan->run_bytes;
}

struct extent_run load_plan_run(const struct load_plan *plan, size_t slice, uint64_t offset)
{
    const struct extent *end = plan->extents + plan->starts[slice + 1];
    struct extent_run run = {.first = plan->extents + plan->starts[slice]};

    while (offset > 0)
        offset -= length_in_object(plan, run.first++);
    for (run.end = run.first; run.end < end && continues_run(plan, &run, run.end); run.end++) {
        if (!run.stored && run.end->form != EXTENT_ZERO)
            run.stored = run.end;
        run.bytes += extent_padded(run.end);
        run.length += length_in_object(plan, run.end);
    }
    return run;
}
