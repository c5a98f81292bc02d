/* SPDX-License-Identifier: Apache-2.0 */
/* Remembers which packs the store lacks or has wrong. Reads fail for files, but what people can put
 * back from a backup is an object. */
#include <errno.h>

#include "base/basic/text.h"
#include "data/pack/read/private.h"

enum { NAMED_MAXIMUM = 16 /* of one file; the text has to fit into an error packet */ };

void pack_faults_record(const struct pack_set *set, const struct read_part *part)
{
    if (set->faults && blobs_show_damage(&set->base, part->result) &&
        !((const struct pack_blob *)part->read->io->blob)->is_object)
        set->faults[part->pack - set->objects->packs] = -part->result;
}

char *pack_faults_describe(const struct blobs *blobs, const struct chunked_file *file)
{
    const struct pack_set *set = (const struct pack_set *)blobs;
    CLEANUP(free_ptr) bool *seen = allocate((set->objects->pack_count + 1) * sizeof *seen);
    struct buffer text = BUFFER_INIT(SIZE_MAX / 2);
    size_t count = 0;

    for (size_t i = 0; set->faults && i < file->count; i++) {
        const uint32_t pack = file->chunks[i].pack;

        if (file->chunks[i].form == CHUNK_ZERO || !set->faults[pack] || seen[pack])
            continue;
        seen[pack] = true;
        if (count++ < NAMED_MAXIMUM)
            (void)buffer_printf(&text, "%sthe object %s is %s", text.length ? ", " : "",
                                sha256_to_hex(&set->objects->packs[pack].digest).text,
                                set->faults[pack] == ENOENT ? "missing" : "damaged");
    }
    if (count > NAMED_MAXIMUM)
        (void)buffer_printf(&text, ", and %zu more are damaged or missing", count - NAMED_MAXIMUM);
    return text.data;
}
