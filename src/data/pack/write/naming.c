/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/naming.h"

#include <assert.h>
#include <sys/param.h>

#include "base/basic/text.h"

enum {
    PIECE_BYTES = 32 << 10, /* those of all packs stay in the cache of the processor */
    SPOOL_SHARE = 4,        /* the rest is for the other steps */
};

/* Where the reading of a pack is. */
struct pack_cursor {
    size_t range; /* the spooled bytes count as the one after the last */
    uint64_t offset;
    int fd;
    char *buffer; /* NULL until it reads its file */
};

struct naming {
    struct pending_pack *const *packs;
    struct pack_cursor cursors[SHA256_LANES];
    int directory;
    struct error *error;
};

/* The first batches are small, so that the upload begins at once. */
unsigned naming_batch_size(size_t named, unsigned capacity)
{
    unsigned size = sha256_lanes();

    while (size > 1 && size > MIN(named, capacity / SPOOL_SHARE))
        size /= 2;
    return size;
}

static int read_from_input(struct naming *naming, size_t number, size_t length, uint64_t offset)
{
    const struct pack_input *input = naming->packs[number]->chunks->input;
    struct pack_cursor *cursor = &naming->cursors[number];

    if (!cursor->buffer) {
        cursor->buffer = allocate(PIECE_BYTES);
        cursor->fd = pack_input_open(input, naming->directory, naming->error);
    }
    return cursor->fd < 0
               ? cursor->fd
               : pack_input_read(input, cursor->fd, cursor->buffer, length, offset, naming->error);
}

static ssize_t read_next_piece(void *context, size_t number, const void **ret_piece)
{
    static const char zeros[CHUNK_ALIGNMENT];
    struct naming *naming = context;
    const struct pending_pack *pack = naming->packs[number];
    struct pack_cursor *cursor = &naming->cursors[number];
    const struct transfer_segment *range;
    size_t length;
    int r = 0;

    if (cursor->range >= pack->range_count) {
        *ret_piece = pack->spool->memory;
        return cursor->range++ == pack->range_count ? (ssize_t)pack->spooled : 0;
    }
    range = &pack->ranges[cursor->range];
    length = MIN(range->length - cursor->offset, range->fd < 0 ? sizeof zeros : PIECE_BYTES);
    if (range->fd >= 0)
        r = read_from_input(naming, number, length, range->offset + cursor->offset);
    if (r < 0)
        return r;
    *ret_piece = range->fd < 0 ? zeros : cursor->buffer;
    cursor->offset += length;
    if (cursor->offset == range->length) {
        cursor->range++;
        cursor->offset = 0;
    }
    return (ssize_t)length;
}

int naming_digest_packs(struct pending_pack *const *packs, size_t count, int directory,
                        struct error *error)
{
    struct naming naming = {.packs = packs, .directory = directory, .error = error};
    struct sha256_text texts[SHA256_LANES] = {0};
    int r;

    assert(count <= SHA256_LANES);
    for (size_t i = 0; i < count; i++) {
        naming.cursors[i].fd = -1;
        texts[i].length = packs[i]->object.bytes;
    }
    r = sha256_of_each_read(texts, count, read_next_piece, &naming);
    for (size_t i = 0; i < count; i++) {
        packs[i]->object.digest = texts[i].digest;
        close_fd(&naming.cursors[i].fd);
        free(naming.cursors[i].buffer);
    }
    return r;
}
