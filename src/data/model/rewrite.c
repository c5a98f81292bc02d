/* SPDX-License-Identifier: Apache-2.0 */
/* A load reads the old extents, and gives their remaining parts to the sink that has written them
 * at first. Each thread is one object of that sink. */
#include "data/model/rewrite.h"

#include <errno.h>
#include <sys/param.h>
#include <unistd.h>

#include "data/bulk/load.h"
#include "data/bulk/sink.h"
#include "data/copy/helper.h"

struct rewrite_thread {
    struct rewrite *rewrite;
    void *output;                /* its context of the sink */
    const struct extent *extent; /* that it is writing */
};

struct rewrite {
    const struct bulk *bulk;
    const struct extent *references;
    size_t count;
    uint64_t kept[MANIFEST_SHARDS_MAXIMUM]; /* bytes of each old shard before such pages */
    struct copy_endpoint sink;
    unsigned thread_count;
    struct rewrite_thread threads[COPY_THREADS_MAXIMUM];
};

static size_t count_references_before(const struct rewrite *rewrite, const struct extent *key)
{
    size_t low = 0, high = rewrite->count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;

        if (extent_compare(&rewrite->references[middle], key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the first reference within an extent, and the element after the last one. */
static const struct extent *find_references_in(const struct rewrite *rewrite,
                                               const struct extent *extent,
                                               const struct extent **ret_end)
{
    struct extent end = *extent;

    end.start += extent->length;
    *ret_end = rewrite->references + count_references_before(rewrite, &end);
    return rewrite->references + count_references_before(rewrite, extent);
}

static uint64_t measure_remainder(const struct rewrite *rewrite, const struct extent *extent)
{
    const struct extent *end, *reference = find_references_in(rewrite, extent, &end);
    uint64_t bytes = extent->length;

    for (; reference < end; reference++)
        bytes -= reference->length;
    return bytes;
}

static bool is_replaced(const struct rewrite *rewrite, const struct extent *extent)
{
    return extent_is_in_shard(extent) && extent->offset >= rewrite->kept[extent->shard];
}

static int select_remainders(void *context, const struct extent *extent, struct error *error)
{
    (void)error;
    return is_replaced(context, extent) && measure_remainder(context, extent) > 0;
}

static struct extent identify_remainder(void *context, size_t object)
{
    const struct extent *extent = ((struct rewrite *)context)->threads[object].extent;

    return (struct extent){.kind = extent->kind, .owner = extent->owner, .start = extent->start};
}

static int open_rewrite_thread(void *context, unsigned index, const atomic_bool *stop,
                               void **ret_thread, struct error *error)
{
    struct rewrite *rewrite = context;
    struct rewrite_thread *thread = &rewrite->threads[index];

    (void)stop;
    thread->rewrite = rewrite;
    *ret_thread = thread;
    return rewrite->sink.ops->open(rewrite->sink.context, index, &thread->output, error);
}

static int close_rewrite_thread(void *context, struct error *error)
{
    struct rewrite_thread *thread = context;
    const struct copy_endpoint_ops *ops = thread->rewrite->sink.ops;
    int r = ops->end(thread->output, NULL, NULL, true, error);

    ops->close(thread->output);
    return r;
}

static int write_remaining_part(struct rewrite_thread *thread, const char *data, uint64_t begin,
                                uint64_t end, struct error *error)
{
    struct copy_request request = {.object = (size_t)(thread - thread->rewrite->threads),
                                   .offset = begin,
                                   .length = end - begin,
                                   .buffer = (void *)(uintptr_t)(data + begin)};
    int r = begin < end ? thread->rewrite->sink.ops->submit(thread->output, &request) : 0;

    if (r < 0 && !request.error.code)
        return error_set(error, "snapshot-write", r, "Can't write bulk data");
    if (r < 0)
        error_move(error, &request.error);
    return r;
}

static int write_remainder(void *context, const struct extent *extent, const void *data,
                           struct error *error)
{
    struct rewrite_thread *thread = context;
    const struct extent *end, *reference = find_references_in(thread->rewrite, extent, &end);
    uint64_t done = 0;

    thread->extent = extent;
    for (; reference < end; reference++) {
        int r = write_remaining_part(thread, data, done, reference->start - extent->start, error);

        if (r < 0)
            return r;
        done = reference->start - extent->start + reference->length;
    }
    return write_remaining_part(thread, data, done, extent->length, error);
}

static int copy_remainders(void *context, const struct progress *progress, struct error *error)
{
    struct rewrite *rewrite = context;
    const struct bulk_load load = {.filter = select_remainders,
                                   .sink = {.open = open_rewrite_thread,
                                            .close = close_rewrite_thread,
                                            .write = write_remainder},
                                   .context = rewrite,
                                   .access = BLOB_CACHED,
                                   .threads = rewrite->thread_count,
                                   .lanes = rewrite->thread_count, /* neighbours stay together */
                                   .progress = progress};

    return bulk_load(rewrite->bulk, &load, error);
}

/* Registers the extents that are not written again, and returns the bytes of the others. */
static int register_kept_extents(struct rewrite *rewrite, struct bulk_writer *writer,
                                 uint64_t *ret_bytes, struct error *error)
{
    const struct extent_index *index = &rewrite->bulk->index;
    uint64_t bytes = 0;
    int r = 0;

    for (size_t i = 0; i < index->shards.count; i++)
        rewrite->kept[i] = index->shards.sizes[i];
    for (size_t i = 0; i < index->count; i++) {
        const struct extent *extent = &index->extents[i];

        if (measure_remainder(rewrite, extent) < extent->length)
            rewrite->kept[extent->shard] = MIN(rewrite->kept[extent->shard], extent->offset);
    }
    for (size_t i = 0; r == 0 && i < index->count; i++) {
        if (is_replaced(rewrite, &index->extents[i]))
            bytes += measure_remainder(rewrite, &index->extents[i]);
        else
            r = bulk_writer_add(writer, &index->extents[i], error);
    }
    for (size_t i = 0; r == 0 && i < rewrite->count; i++)
        r = bulk_writer_add(writer, &rewrite->references[i], error);
    *ret_bytes = bytes;
    return r;
}

int model_rewrite(struct bulk_writer *writer, const struct bulk *bulk,
                  const struct extent *references, size_t count, const struct progress *progress,
                  struct error *error)
{
    struct rewrite rewrite = {
        .bulk = bulk, .references = references, .count = count, .thread_count = copy_threads(0)};
    CLEANUP(free_bulk_sink) struct bulk_sink *sink = NULL;
    uint64_t bytes = 0;
    int r;

    bulk_writer_restart(writer);
    r = register_kept_extents(&rewrite, writer, &bytes, error);
    if (r == 0)
        r = bulk_sink_new(writer, rewrite.thread_count, identify_remainder, &rewrite, &sink, error);
    if (r < 0)
        return r;
    rewrite.sink = bulk_sink_endpoint(sink, BULK_STORES_ZEROS);
    r = helper_run(copy_remainders, &rewrite, progress, error);
    if (r == 0)
        r = bulk_sink_register(sink, bytes, error);
    /* Empty ones stay: NFS would keep them under other names while a process has them open. */
    for (unsigned i = 0; r == 0 && i < bulk->index.shards.count; i++) {
        if (ftruncate(bulk_writer_shard(writer, i), (off_t)rewrite.kept[i]) < 0)
            r = error_set(error, "snapshot-write", errno, "Can't shorten a file of bulk data");
    }
    return r;
}
