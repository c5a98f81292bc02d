/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/read-ahead.h"

#include <linux/magic.h>
#include <sys/statfs.h>

#include "data/bulk/load.h"

enum {
    SNAPSHOT_MINIMUM = 64 << 20,
    BYTES_MAXIMUM = 1 << 30,
    THREADS = 4, /* they wait for the storage */
};

/* Others read the remaining kinds already. */
static int select_first_memory(void *context, const struct extent *extent, struct error *error)
{
    uint64_t *bytes = context;

    (void)error;
    *bytes += extent->stored;
    return extent->kind <= EXTENT_SHARED && *bytes <= BYTES_MAXIMUM;
}

static int run_read_ahead(void *context, const struct progress *progress, struct error *error)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    uint64_t bytes = 0;
    const struct bulk_load load = {
        .filter = select_first_memory, .context = &bytes, .access = BLOB_AHEAD, .threads = THREADS};
    int r = snapshot_open_bulk(context, &bulk, error);

    (void)progress;
    return r < 0 ? r : bulk_load(bulk, &load, error);
}

struct helper *snapshot_read_ahead(const struct snapshot *snapshot)
{
    struct helper *helper = NULL;
    struct statfs fs;

    if (snapshot_contents(snapshot)->bulk_index && snapshot_bytes(snapshot) >= SNAPSHOT_MINIMUM &&
        !snapshot_blobs(snapshot)->remote && fstatfs(snapshot_stored(snapshot), &fs) == 0 &&
        fs.f_type != TMPFS_MAGIC)
        (void)helper_start(run_read_ahead, (void *)(uintptr_t)snapshot, HELPER_IS_SILENT, &helper,
                           NULL);
    return helper;
}
