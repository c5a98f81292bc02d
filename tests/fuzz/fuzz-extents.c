/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as an index of extents: refused with a reason, or extents that lie in their shards and
 * don't overlap, each of which is found. */
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/format/extents.h"
#include "fuzz.h"

static void find_again(const struct extent_index *index, const struct extent *extent)
{
    const struct extent *first;
    size_t count = extent_index_find(index, extent->kind, extent->owner, &first);

    must(first <= extent && extent < first + count);
    must(first->kind == extent->kind && first->owner == extent->owner);
    must(first[count - 1].kind == extent->kind && first[count - 1].owner == extent->owner);
}

static void check_index(const struct extent_index *index, size_t size)
{
    struct extent previous = {0};

    for (size_t i = 0; i < index->count; i++) {
        const struct extent extent = index->extents[i];

        must(extent.length > 0 && extent.start <= UINT64_MAX - extent.length);
        must(extent_compare(&previous, &extent) < 0);
        must(previous.kind != extent.kind || previous.owner != extent.owner ||
             previous.start + previous.length <= extent.start);
        must(extent.form == EXTENT_ZERO ||
             (extent.shard < index->shards.count && extent.length <= EXTENT_STORED_MAXIMUM &&
              extent.offset + extent_padded(&extent) <= index->shards.sizes[extent.shard]));
        find_again(index, &index->extents[i]);
        previous = extent;
    }
    must((index->count + 1) * EXTENT_RECORD_BYTES == size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t sizes[] = {1 << 20, 0, 1 << 30};
    struct extent_index index = {.shards = {.sizes = sizes, .count = 3}};
    CLEANUP(free_ptr) void *records = allocate(size ? size : 1);
    struct error error = ERROR_INIT;

    if (size > 0)
        memcpy(records, data, size);
    if (extent_index_parse(records, size, &index, &error) == 0) {
        check_index(&index, size);
        return 0;
    }
    must(error_is(&error, "snapshot-extents") || error_is(&error, "snapshot-version"));
    must(error.message && *error.message);
    error_done(&error);
    return 0;
}
