/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/fetch.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/blob/source.h"
#include "data/copy/helper.h"
#include "data/format/chunks.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"

enum { HELPER_BYTES = 16 << 20 /* for more, a job has threads, and an image is copied later */ };

enum fetch_scope { FETCH_EARLY, FETCH_LATE };

/* The arrays have an element for each file of the manifest. Those of other jobs have the size 0. */
struct fetch {
    struct blob_source source;
    const char **paths;
    uint64_t *sizes;
    uint64_t bytes;
    unsigned threads;
    bool shards; /* they are copied, too */
    int to;
};

static void fetch_done(struct fetch *fetch)
{
    free(fetch->paths);
    free(fetch->sizes);
}

static bool is_in_fetch_scope(const struct manifest_file *file, enum fetch_scope scope)
{
    const bool is_memory = file->shard || (text_starts_with(file->path, "criu/pages-") &&
                                           text_ends_with(file->path, ".img"));

    return (is_memory && file->bytes > HELPER_BYTES) == (scope == FETCH_LATE);
}

static struct fetch plan_fetch(struct blobs *blobs, const struct manifest *manifest,
                               enum fetch_scope scope, bool shards, int to)
{
    const size_t count = manifest->file_count;
    struct fetch fetch = {.paths = allocate((count + 1) * sizeof *fetch.paths),
                          .sizes = allocate((count + 1) * sizeof *fetch.sizes),
                          .shards = shards,
                          .to = to};

    for (size_t i = 0; i < count; i++) {
        const struct manifest_file *file = &manifest->files[i];

        fetch.paths[i] = file->path;
        if ((shards || !file->shard) && is_in_fetch_scope(file, scope))
            fetch.sizes[i] = file->bytes;
        fetch.bytes += fetch.sizes[i];
    }
    fetch.source = (struct blob_source){
        .blobs = blobs, .paths = fetch.paths, .sizes = fetch.sizes, .count = count};
    fetch.threads = fetch.bytes > HELPER_BYTES ? copy_threads(0) : 1;
    return fetch;
}

static int report_uncopied(const char *path, int result, struct error *error)
{
    return error_set(error, snapshot_write_code(result), result, "Can't copy '%s'", path);
}

static int save_fetched_piece(void *context, struct copy_request *request)
{
    const struct fetch *fetch = context;
    const char *path = fetch->paths[request->object];
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (request->zero)
        return 0;
    r = fd = file_open_beneath(fetch->to, path, O_WRONLY, 0);
    if (r >= 0)
        r = file_write_at(fd, request->buffer, request->length, request->offset);
    return r < 0 ? report_uncopied(path, r, &request->error) : 0;
}

static int copy_fetched_files(void *context, const struct progress *progress, struct error *error)
{
    static const struct copy_endpoint_ops sink = {
        .submit = save_fetched_piece, .takes_holes = true, .describes_errors = true};
    struct fetch *fetch = context;
    const struct copy_endpoint source = blob_source_endpoint(&fetch->source, fetch->threads);

    return copy_run(
        &(struct copy_job){.sizes = fetch->sizes,
                           .count = fetch->source.count,
                           .source = source,
                           .sink = {.ops = &sink, .context = fetch},
                           .buffers = {.size = source.buffer_size, .maximum = source.buffers},
                           .threads = fetch->threads,
                           .progress = progress},
        error);
}

static int run_fetch(struct fetch *fetch, struct error *error)
{
    return fetch->threads > 1 ? helper_run(copy_fetched_files, fetch, NULL, error)
                              : copy_fetched_files(fetch, NULL, error);
}

/* The sizes in the manifest are not trusted. */
static bool agrees_with_table(const struct blobs *blobs, const struct manifest_file *file)
{
    const struct chunked_file *stored =
        blobs->table ? chunk_table_find(blobs->table, file->path) : NULL;

    return !blobs->table || (stored && stored->bytes == file->bytes);
}

/* Creates all directories, and all files as holes. */
static int create_fetched_tree(const struct fetch *fetch, const struct manifest *manifest,
                               struct error *error)
{
    /* The list is sorted, so parents come first. */
    for (size_t i = 0; i < manifest->directory_count; i++) {
        if (mkdirat(fetch->to, manifest->directories[i], 0700) < 0)
            return report_uncopied(manifest->directories[i], -errno, error);
    }
    for (size_t i = 0; i < manifest->file_count; i++) {
        const struct manifest_file *file = &manifest->files[i];
        CLEANUP(close_fd) int fd = -1;

        if (!agrees_with_table(fetch->source.blobs, file))
            return error_set(error, "snapshot-damaged", EBADMSG,
                             "The store does not have '%s' with %" PRIu64 " bytes", file->path,
                             file->bytes);
        if (file->shard && !fetch->shards)
            continue;
        fd = file_open_beneath(fetch->to, file->path, O_WRONLY | O_CREAT | O_EXCL, 0600);
        if (fd < 0 || ftruncate(fd, (off_t)file->bytes) < 0)
            return report_uncopied(file->path, fd < 0 ? fd : -errno, error);
    }
    return 0;
}

int snapshot_fetch(struct blobs *blobs, const struct manifest *manifest, bool shards, int to,
                   struct helper **ret_images, struct error *error)
{
    CLEANUP(fetch_done) struct fetch early = plan_fetch(blobs, manifest, FETCH_EARLY, shards, to);
    CLEANUP(fetch_done) struct fetch late = plan_fetch(blobs, manifest, FETCH_LATE, shards, to);
    struct helper *images = NULL;
    int r = create_fetched_tree(&early, manifest, error);

    if (r == 0 && late.bytes > 0)
        r = helper_start(copy_fetched_files, &late, HELPER_REPORTS, &images, error);
    if (r == 0)
        r = run_fetch(&early, error);
    if (r == 0)
        *ret_images = STEAL_PTR(images);
    helper_free(images);
    return r;
}
