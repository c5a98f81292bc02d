/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/prefetch.h"

#include <errno.h>
#include <stdlib.h>

#include "basic/cleanup.h"
#include "basic/text.h"
#include "copy/file.h"
#include "copy/helper.h"
#include "format/manifest.h"
#include "proc/maps.h"

/* More threads than processors, because they spend their time waiting for the disk. */
enum { THREADS = 16 };

struct prefetch {
    struct copy_files files;
    const char **paths;
    uint64_t *sizes;
    size_t count;
};

static int discard_data(void *context, struct copy_request *request)
{
    (void)context;
    (void)request;
    return 0;
}

static int run_prefetch(void *context, const struct progress *progress, struct error *error)
{
    static const struct copy_endpoint_ops nowhere = {.submit = discard_data};
    struct prefetch *prefetch = context;
    const struct copy_job job = {.sizes = prefetch->sizes,
                                 .count = prefetch->count,
                                 .source = copy_source_files(&prefetch->files),
                                 .sink = {.ops = &nowhere},
                                 .threads = THREADS,
                                 .progress = progress};

    return copy_run(&job, error);
}

int snapshot_prefetch(const struct snapshot *snapshot, const struct progress *progress,
                      struct error *error)
{
    const struct manifest *manifest = snapshot_contents(snapshot);
    uint64_t available = memory_available();
    CLEANUP(free_ptr) const char **paths = allocate((manifest->file_count + 1) * sizeof *paths);
    CLEANUP(free_ptr) uint64_t *sizes = allocate((manifest->file_count + 1) * sizeof *sizes);
    struct prefetch prefetch = {
        .files = {.directory = snapshot_directory(snapshot), .paths = paths}, .sizes = sizes};

    if (snapshot_bytes(snapshot) > available) {
        CLEANUP(free_ptr) char *needed = text_bytes(snapshot_bytes(snapshot));
        CLEANUP(free_ptr) char *there = text_bytes(available);

        return error_set(error, "prefetch-memory", ENOMEM, "%s@%s has %s, and %s are available",
                         snapshot_id(snapshot), snapshot_version(snapshot), needed, there);
    }
    for (size_t i = 0; i < manifest->file_count; i++) {
        paths[prefetch.count] = manifest->files[i].path;
        sizes[prefetch.count++] = manifest->files[i].bytes;
    }
    return helper_run(run_prefetch, &prefetch, progress, error);
}
