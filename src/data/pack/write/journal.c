/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/journal.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>

#include "data/copy/helper.h"

/* 2 TiB in extents of 1 MiB. Only entries that are used take memory. */
enum { ENTRIES_MAXIMUM = 2 << 20 };

struct journal_entry {
    struct stored_extent extent;
    atomic_bool complete;
};

struct journal {
    atomic_size_t reserved;
    struct journal_entry entries[ENTRIES_MAXIMUM];
};

struct stored_extent stored_extent_of(const struct extent *extent)
{
    struct stored_extent stored = {.offset = extent->offset,
                                   .length = (uint32_t)extent_padded(extent),
                                   .shard = (uint16_t)extent->shard};

    memcpy(&stored.mark, extent->digest.bytes, sizeof stored.mark);
    return stored;
}

struct journal *journal_new(void)
{
    return helper_memory(sizeof(struct journal));
}

void journal_add(struct journal *journal, const struct stored_extent *extent)
{
    size_t number = journal ? atomic_fetch_add(&journal->reserved, 1) : ENTRIES_MAXIMUM;

    if (number >= ENTRIES_MAXIMUM)
        return;
    journal->entries[number].extent = *extent;
    atomic_store(&journal->entries[number].complete, true);
}

const struct stored_extent *journal_at(const struct journal *journal, size_t number)
{
    return number < ENTRIES_MAXIMUM && atomic_load(&journal->entries[number].complete)
               ? &journal->entries[number].extent
               : NULL;
}

void journal_free(struct journal *journal)
{
    helper_memory_free(journal, sizeof *journal);
}
