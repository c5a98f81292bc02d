/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as an index of extents: refused with a reason, or extents that lie in their shards and
 * don't overlap, each of which is found. */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "format/extents.h"
#include "fuzz.h"

static void find_again(const struct extent_index *index, const struct extent *extent)
{
    struct extent_cursor cursor;
    struct extent found;

    must(extent_cursor_find(index, extent->kind, extent->owner, extent->start + extent->length - 1,
                            1, &cursor, NULL) == 0);
    must(extent_cursor_next(&cursor, &found, NULL) == 1);
    must(memcmp(&found, extent, sizeof found) == 0);
    must(extent_cursor_next(&cursor, &found, NULL) == 0);
}

static void check_index(const struct extent_index *index, size_t size)
{
    struct extent_cursor cursor;
    struct extent extent, previous = {0};
    uint64_t count = 0;
    int r;

    extent_cursor_slice(index, 0, UINT64_MAX, &cursor);
    while ((r = extent_cursor_next(&cursor, &extent, NULL)) > 0) {
        must(extent.length > 0 && extent.start <= UINT64_MAX - extent.length);
        must(extent_compare(&previous, &extent) < 0);
        must(previous.kind != extent.kind || previous.owner != extent.owner ||
             previous.start + previous.length <= extent.start);
        must(extent.form == EXTENT_ZERO ||
             (extent.shard < index->shards.count && extent.length <= EXTENT_STORED_MAXIMUM &&
              extent.offset + extent_padded(&extent) <= index->shards.sizes[extent.shard]));
        find_again(index, &extent);
        previous = extent;
        count++;
    }
    must(r == 0 && count == index->count && (count + 1) * EXTENT_RECORD_BYTES == size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t sizes[] = {1 << 20, 0, 1 << 30};
    const struct extent_shards shards = {.sizes = sizes, .count = 3};
    CLEANUP(close_fd) int fd = memfd_create("index", MFD_CLOEXEC);
    struct error error = ERROR_INIT;
    struct extent_index index;

    must(fd >= 0 && file_write_all(fd, data, size) == 0);
    if (extent_index_open(fd, &shards, &index, &error) == 0) {
        check_index(&index, size);
        return 0;
    }
    must(error_is(&error, "snapshot-extents") || error_is(&error, "snapshot-version"));
    must(error.message && *error.message);
    error_done(&error);
    return 0;
}
