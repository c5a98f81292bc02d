/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/prefetch.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "data/blob/source.h"
#include "data/bulk/load.h"
#include "data/cache/cache.h"
#include "data/copy/file.h"
#include "data/copy/helper.h"
#include "data/format/chunks.h"
#include "data/format/manifest.h"
#include "data/pack/read/reader.h"

/* More threads than processors, because they spend their time waiting for the disk. */
enum { THREADS = 16 };

struct prefetch {
    const struct snapshot *snapshot;
    const struct progress *progress;
    uint64_t done; /* bytes of the earlier steps */
};

/* Extents can share data, which is then counted more than once. So this never reports the end. */
static void report_prefetched(void *context, uint64_t done, uint64_t total)
{
    const struct prefetch *prefetch = context;

    total = snapshot_bytes(prefetch->snapshot);
    if (prefetch->done + done < total)
        progress_update(prefetch->progress, prefetch->done + done, total);
}

static int discard_data(void *context, struct copy_request *request)
{
    (void)context;
    (void)request;
    return 0;
}

static int read_files_but_shards(struct prefetch *prefetch, const struct progress *progress,
                                 struct error *error)
{
    static const struct copy_endpoint_ops nowhere = {.submit = discard_data};
    const struct manifest *manifest = snapshot_contents(prefetch->snapshot);
    CLEANUP(free_ptr) const char **paths = allocate((manifest->file_count + 1) * sizeof *paths);
    CLEANUP(free_ptr) uint64_t *sizes = allocate((manifest->file_count + 1) * sizeof *sizes);
    struct copy_files files = {.directory = snapshot_directory(prefetch->snapshot), .paths = paths};
    const struct copy_job job = {.sizes = sizes,
                                 .count = manifest->file_count,
                                 .source = copy_source_files(&files),
                                 .sink = {.ops = &nowhere},
                                 .threads = THREADS,
                                 .progress = progress};
    int r;

    for (size_t i = 0; i < manifest->file_count; i++) {
        paths[i] = manifest->files[i].path;
        sizes[i] = manifest->files[i].shard ? 0 : manifest->files[i].bytes;
    }
    r = copy_run(&job, error);
    for (size_t i = 0; i < manifest->file_count; i++)
        prefetch->done += sizes[i];
    return r;
}

static int run_prefetch(void *context, const struct progress *progress, struct error *error)
{
    struct prefetch prefetch = {.snapshot = context, .progress = progress};
    const struct progress part = {.update = report_prefetched, .context = &prefetch};
    const struct bulk_load load = {.access = BLOB_CACHED, .threads = THREADS, .progress = &part};
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    int r = read_files_but_shards(&prefetch, &part, error);

    if (r == 0)
        r = snapshot_open_bulk(prefetch.snapshot, &bulk, error);
    if (r == 0)
        r = bulk_load(bulk, &load, error);
    /* Judging the snapshot is the job of `verify`. Here every file that fails has one code. */
    if (error_is(error, "snapshot-damaged") || error_is(error, "snapshot-read"))
        error->code = "copy-read";
    if (r == 0)
        progress_update(progress, snapshot_bytes(context), snapshot_bytes(context));
    return r;
}

static int fill_cache(void *context, const struct progress *progress, struct error *error)
{
    static const struct copy_endpoint_ops sink = {.submit = discard_data, .takes_holes = true};
    struct blob_source *files = context;
    const struct blobs *blobs = files->blobs;
    const size_t count = blobs->table->file_count;
    CLEANUP(free_ptr) const char **paths = allocate((count + 1) * sizeof *paths);
    CLEANUP(free_ptr) uint64_t *sizes = allocate((count + 1) * sizeof *sizes);
    CLEANUP(free_ptr) char *problem = NULL;
    struct copy_job job = {.sizes = sizes, .count = count, .sink.ops = &sink, .progress = progress};
    int r;

    for (size_t i = 0; i < count; i++) {
        paths[i] = blobs->table->files[i].path;
        sizes[i] = blobs->table->files[i].bytes;
    }
    files->paths = paths;
    files->sizes = sizes;
    files->count = count;
    job.source = blob_source_endpoint(files, copy_threads(0));
    job.buffers =
        (struct copy_buffers){.size = job.source.buffer_size, .maximum = job.source.buffers};
    r = copy_run(&job, error);
    problem = cache_problem(blobs->cache);
    if (r < 0 || problem || !packs_find_uncached(blobs))
        return r;
    /* A pack that was wrong as a whole now comes by chunks (data/pack/read/whole-packs.c). */
    job.progress = NULL;
    return copy_run(&job, error);
}

static int prefetch_from_store(const struct snapshot *snapshot, bool trusts_cache,
                               const struct progress *progress, struct error *error)
{
    struct blobs *blobs = snapshot_blobs(snapshot);
    struct blob_source files = {.blobs = blobs, .access = BLOB_AHEAD, .trusts_cache = trusts_cache};
    const struct cache *cache = snapshot_store_cache(snapshot);
    CLEANUP(free_ptr) char *problem = NULL;
    const struct object *lacking;
    int r;

    if (!blobs->table || !cache)
        return error_set(error, "cache-incomplete", 0, "There is no cache for %s",
                         snapshot_path(snapshot));
    r = blobs->cache ? helper_run(fill_cache, &files, progress, error) : 0;
    if (r < 0)
        return r;
    problem = cache_problem(cache);
    if (problem)
        return error_set(error, "cache-incomplete", 0, "%s", problem);
    lacking = packs_find_uncached(blobs);
    if (lacking)
        return error_set(error, "cache-incomplete", 0,
                         "The cache '%s' has not kept the object %s. Remove its file there",
                         cache_directory(cache), sha256_to_hex(&lacking->digest).text);
    return 0;
}

int snapshot_prefetch(const struct snapshot *snapshot, bool trusts_cache,
                      const struct progress *progress, struct error *error)
{
    uint64_t available = memory_available();

    if (snapshot_blobs(snapshot)->remote)
        return prefetch_from_store(snapshot, trusts_cache, progress, error);
    if (snapshot_bytes(snapshot) > available) {
        CLEANUP(free_ptr) char *needed = text_bytes(snapshot_bytes(snapshot));
        CLEANUP(free_ptr) char *there = text_bytes(available);

        return error_set(error, "prefetch-memory", ENOMEM, "%s@%s has %s, and %s are available",
                         snapshot_id(snapshot), snapshot_version(snapshot), needed, there);
    }
    return helper_run(run_prefetch, (void *)(uintptr_t)snapshot, progress, error);
}
