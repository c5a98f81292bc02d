/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/plan.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/basic/array.h"

enum {
    /* The table has room for 4 million. */
    SMALL_CHUNKS = 2000000,
    LARGE_CHUNKS = 750000,

    /* A pack goes over one slow connection, so speed comes from having many, and each is in memory
     * meanwhile. They grow from 8 GiB on, so that the artifact can list them: 2 TB have about
     * 13 000. */
    PACK_BYTES_FIRST = 8 << 20,
    PACKED_SHARE = 1024,
    /* The last packs shrink again, so that all connections finish at about the same time. */
    PACK_BYTES_LAST = 4 << 20,
    LEFT_SHARE = 64,

    RUN_BYTES_MINIMUM = 64 << 10,
    RUN_SPACING_BYTES = 512 << 10,
    FRAGMENTATION_MAXIMUM = 16 * RUN_SPACING_BYTES,

    USED_SHARE = 4, /* a pack of another snapshot is kept alive for a quarter of its bytes */
    /* The document has room for about 25 000 layers, and own packs may need half of them. */
    SHARED_PACKS_MAXIMUM = 11000,
    /* So far may a stream go beyond a chunk that is not settled, or that is in an open pack. It
     * grows like the packs. */
    DISTANCE_FIRST = 64 << 20,
    DISTANCE_SHARE = PACKED_SHARE / 2,
};

static int report_large_plan(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "Too many chunks in a snapshot");
}

enum chunk_size plan_chunk_size(const struct pack_plan *plan)
{
    if (plan->chunk_count < SMALL_CHUNKS)
        return CHUNK_SIZE_SMALL;
    return plan->chunk_count < SMALL_CHUNKS + LARGE_CHUNKS ? CHUNK_SIZE_LARGE : CHUNK_SIZE_FIXED;
}

/* --- new packs --- */

uint64_t plan_pack_bytes(uint64_t packed)
{
    return MIN(MAX(packed / PACKED_SHARE, PACK_BYTES_FIRST), PACK_BYTES_MAXIMUM);
}

static uint64_t choose_pack_bytes(const struct pack_plan *plan)
{
    return MIN(plan_pack_bytes(plan->packed), MAX(plan->left / LEFT_SHARE, PACK_BYTES_LAST));
}

static int close_pending_pack(struct pack_plan *plan, struct pending_pack *pending)
{
    if (pending->count == 0)
        return 0;
    if (ARRAY_GROW(plan->full, plan->full_count) < 0)
        return -ENOMEM;
    plan->full[plan->full_count++] = *pending;
    *pending = (struct pending_pack){0};
    return 0;
}

/* Assigns a chunk of the index to a pending pack, which will read it at `start` of the input. */
static int add_to_pending_pack(struct pack_plan *plan, struct pending_pack *pending,
                               uint32_t position, const struct pack_input *input, uint64_t start)
{
    struct chunk_index *index = &plan->index;
    struct chunk *chunk = &index->chunks[position];

    if (!pending_pack_has_room(pending, chunk->length, choose_pack_bytes(plan)) &&
        close_pending_pack(plan, pending) < 0)
        return -ENOMEM;
    if (pending->count == 0) {
        pending->pack = (uint32_t)index->pack_count;
        if (chunk_index_add_pack(index, &(struct indexed_pack){.state = PACK_OWN}) < 0)
            return -ENOMEM;
    }
    *chunk = (struct chunk){
        .start = start, .length = chunk->length, .pack = pending->pack, .digest = chunk->digest};
    plan->packed += chunk->length;
    return pending_pack_add(pending, &(struct pending_chunk){input, position, *chunk});
}

/* --- sharing --- */

/* Chunks that one pack has one after the other, or several packs, with zeros between them. */
struct shared_run {
    size_t count;
    uint64_t bytes; /* without the zeros */
};

static struct shared_run measure_run(const struct chunk_index *index, const struct chunk *chunks,
                                     size_t count, uint32_t position)
{
    struct shared_run run = {1, chunks->length};

    for (; run.count < count; run.count++) {
        if (chunks[run.count].form == CHUNK_ZERO)
            continue;
        position = chunk_index_find_after(index, &chunks[run.count], position);
        if (position == CHUNK_INDEX_NONE)
            break;
        run.bytes += chunks[run.count].length;
    }
    return run;
}

/* Each run costs a restore a request. So it adds to `fragmentation`, and all bytes take away from
 * it: on average there is at most one run in RUN_SPACING_BYTES, and a longer one always fits. A run
 * at the end of a range probably goes on. */
static bool may_share_run(const struct pack_plan *plan, const struct input_range *range,
                          size_t first, uint32_t position)
{
    const size_t rest = range->count - first;
    const struct shared_run run = measure_run(&plan->index, range->chunks + first, rest, position);

    if (run.count == rest && !range->exact_to)
        return true;
    return run.bytes >= RUN_BYTES_MINIMUM &&
           plan->fragmentation + RUN_SPACING_BYTES <= FRAGMENTATION_MAXIMUM + run.bytes;
}

/* Returns the known chunk that stands for one of a range, or CHUNK_INDEX_NONE. */
static uint32_t choose_shared(struct pack_plan *plan, const struct planned_file *file,
                              const struct input_range *range, size_t number)
{
    const struct chunk *chunk = &range->chunks[number];
    uint32_t position = chunk_index_find_after(&plan->index, chunk, file->continued);

    if (position != CHUNK_INDEX_NONE)
        return position;
    position = chunk_index_find(&plan->index, chunk);
    if (position == CHUNK_INDEX_NONE || !may_share_run(plan, range, number, position))
        return CHUNK_INDEX_NONE;
    plan->fragmentation = MIN(plan->fragmentation, FRAGMENTATION_MAXIMUM) + RUN_SPACING_BYTES;
    return position;
}

/* A pack is wanted as soon as enough of it is used. */
static int count_shared_chunk(struct pack_plan *plan, uint32_t position)
{
    struct chunk_index *index = &plan->index;
    const struct chunk *chunk = &index->chunks[position];
    struct indexed_pack *pack = &index->packs[chunk->pack];

    if (pack->state != PACK_UNDERUSED)
        return 0;
    if (!plan->counted) /* all chunks of other snapshots are in the index by now */
        plan->counted = calloc(index->chunk_count, sizeof *plan->counted);
    if (!plan->counted || ARRAY_GROW(plan->wanted, plan->wanted_count) < 0)
        return -ENOMEM;
    pack->used += plan->counted[position] ? 0 : chunk->stored;
    plan->counted[position] = true;
    if (pack->used >= pack->object.bytes / USED_SHARE &&
        plan->wanted_count < SHARED_PACKS_MAXIMUM) {
        pack->state = PACK_WANTED;
        plan->wanted[plan->wanted_count++] = chunk->pack;
    }
    return 0;
}

static int plan_chunk(struct pack_plan *plan, struct planned_file *file,
                      const struct input_range *range, size_t number)
{
    const struct chunk *chunk = &range->chunks[number];
    uint32_t position = PLANNED_ZEROS | chunk->length;

    if (ARRAY_GROW(file->chunks, file->count) < 0)
        return -ENOMEM;
    if (chunk->form != CHUNK_ZERO) {
        position = file->continued = choose_shared(plan, file, range, number);
        plan->fragmentation -= MIN(plan->fragmentation, chunk->length);
    }
    if (position == CHUNK_INDEX_NONE) {
        position = (uint32_t)plan->index.chunk_count;
        if (chunk_index_add_chunk(&plan->index, chunk) < 0 ||
            add_to_pending_pack(plan, file->input->small ? &plan->mixed : &file->open, position,
                                file->input, chunk->start) < 0)
            return -ENOMEM;
    } else {
        if (chunk->form != CHUNK_ZERO && count_shared_chunk(plan, position) < 0)
            return -ENOMEM;
        plan->unpacked += chunk->length;
    }
    file->chunks[file->count++] = position;
    file->bytes += chunk->length;
    plan->chunk_count++;
    return 0;
}

/* NULL: memory is exhausted. */
static struct planned_file *find_planned_file(struct pack_plan *plan,
                                              const struct pack_input *input)
{
    while (plan->file_count <= input->serial) {
        if (ARRAY_GROW(plan->files, plan->file_count) < 0)
            return NULL;
        plan->files[plan->file_count++] = (struct planned_file){.continued = CHUNK_INDEX_NONE};
    }
    plan->files[input->serial].input = input;
    return &plan->files[input->serial];
}

int plan_add(struct pack_plan *plan, struct input_range *range, struct error *error)
{
    struct planned_file *file = find_planned_file(plan, range->input);
    int r = 0;

    if (!file)
        return report_large_plan(error);
    if (range->chunk_size != plan_chunk_size(plan) || range->chunks->start != file->bytes) {
        range->chunk_size = plan_chunk_size(plan);
        range->from = file->bytes;
        range->exact_from = true;
        return 1;
    }
    plan->left = range->left;
    /* The small files come one after the other. */
    if (!range->input->small)
        r = close_pending_pack(plan, &plan->mixed);
    for (size_t i = 0; r == 0 && i < range->count; i++)
        r = plan_chunk(plan, file, range, i);
    if (r == 0 && range->exact_to)
        r = close_pending_pack(plan, &file->open);
    return r < 0 ? report_large_plan(error) : 0;
}

/* --- settling --- */

static uint64_t choose_distance(const struct pack_plan *plan)
{
    return MAX((plan->packed + plan->unpacked) / DISTANCE_SHARE, DISTANCE_FIRST);
}

/* Chunks of a pack that is missing, or still underused after `distance` bytes, go into new packs.
 * Returns 1 if a chunk has waited for the store for that long. */
static int settle_file(struct pack_plan *plan, struct planned_file *file, uint64_t distance)
{
    for (; file->settled < file->count; file->settled++) {
        const uint32_t position = file->chunks[file->settled];
        const bool is_due = file->bytes - file->settled_bytes > distance;
        const struct chunk *chunk;
        struct indexed_pack *pack;

        if (position & PLANNED_ZEROS) {
            file->settled_bytes += position & ~PLANNED_ZEROS;
            continue;
        }
        chunk = &plan->index.chunks[position];
        pack = &plan->index.packs[chunk->pack];
        if (pack->state == PACK_WANTED || (pack->state == PACK_UNDERUSED && !is_due))
            return is_due;
        if (pack->state == PACK_UNDERUSED)
            pack->used -= chunk->stored;
        if (pack->state < PACK_SHARED &&
            add_to_pending_pack(plan, file->input->stream ? &file->open : &plan->mixed, position,
                                file->input, file->settled_bytes) < 0)
            return -ENOMEM;
        file->settled_bytes += chunk->length;
    }
    return 0;
}

int plan_settle(struct pack_plan *plan, struct error *error)
{
    const uint64_t distance = choose_distance(plan);
    bool waits = false;

    for (struct planned_file *file = plan->files; file < plan->files + plan->file_count; file++) {
        int r;

        if (!file->input || !file->input->stream)
            continue;
        r = settle_file(plan, file, distance);
        waits |= r > 0;
        /* Among shared chunks and zeros, a pack may take very long to become full. */
        if (r >= 0 && file->settled_bytes > file->open.first_start + distance)
            r = close_pending_pack(plan, &file->open);
        if (r < 0)
            return report_large_plan(error);
    }
    return waits;
}

static bool is_encoded(const struct pack_plan *plan, const struct pending_pack *pending)
{
    return plan->index.packs[pending->pack].object.bytes > 0;
}

void plan_release(struct pack_plan *plan)
{
    while (plan->full_encoded < plan->full_count &&
           is_encoded(plan, &plan->full[plan->full_encoded]))
        plan->full_encoded++;
    for (struct planned_file *file = plan->files; file < plan->files + plan->file_count; file++) {
        uint64_t needed = file->settled_bytes;

        if (!file->input || !file->input->stream)
            continue;
        needed = MIN(needed, file->bytes - MIN(file->bytes, INPUT_RANGE_LOOKBACK_BYTES));
        if (file->open.count > 0)
            needed = MIN(needed, file->open.first_start);
        for (size_t i = plan->full_encoded; i < plan->full_count; i++) {
            if (plan->full[i].streamed == file->input && !is_encoded(plan, &plan->full[i]))
                needed = MIN(needed, plan->full[i].first_start);
        }
        shard_stream_release(file->input->stream, file->input->shard, needed);
    }
}

int plan_finish(struct pack_plan *plan, struct error *error)
{
    int r = close_pending_pack(plan, &plan->mixed);

    plan->left = UINT64_MAX;
    for (size_t i = 0; r == 0 && i < plan->file_count; i++) {
        r = settle_file(plan, &plan->files[i], 0);
        if (r == 0)
            r = close_pending_pack(plan, &plan->files[i].open);
    }
    if (r == 0)
        r = close_pending_pack(plan, &plan->mixed);
    assert(r <= 0);
    return r < 0 ? report_large_plan(error) : 0;
}

/* --- full packs --- */

const struct pending_pack *plan_next_pack(const struct pack_plan *plan)
{
    return plan->full_taken < plan->full_count ? &plan->full[plan->full_taken] : NULL;
}

struct pending_pack plan_take_pack(struct pack_plan *plan)
{
    return plan->full[plan->full_taken++];
}

void plan_record_pack(struct pack_plan *plan, const struct pending_pack *pending)
{
    struct chunk_index *index = &plan->index;

    index->packs[pending->pack].object.bytes = pending->object.bytes;
    for (size_t i = 0; i < pending->count; i++)
        index->chunks[pending->chunks[i].position] = pending->chunks[i].chunk;
}

void plan_record_name(struct pack_plan *plan, const struct pending_pack *pending)
{
    plan->index.packs[pending->pack].object.digest = pending->object.digest;
}

void plan_done(struct pack_plan *plan)
{
    for (size_t i = 0; i < plan->file_count; i++) {
        free(plan->files[i].chunks);
        pending_pack_done(&plan->files[i].open);
    }
    for (size_t i = plan->full_taken; i < plan->full_count; i++)
        pending_pack_done(&plan->full[i]);
    pending_pack_done(&plan->mixed);
    chunk_index_done(&plan->index);
    free(plan->files);
    free(plan->full);
    free(plan->counted);
    free(plan->wanted);
    *plan = (struct pack_plan){0};
}

/* --- the table of chunks --- */

struct table_builder {
    const struct chunk_index *index;
    struct pack_layout *layout;
    const struct planned_file **planned; /* by the number of the file */
    struct chunked_file *files;
    struct chunk *chunks;
    size_t chunk_count;
    uint32_t *layers;  /* for each pack of the index: 0, or 1 + its position in the layout */
    json_t *positions; /* the same by digest, because two packs may be equal */
};

static void table_builder_done(struct table_builder *builder)
{
    free(builder->planned);
    free(builder->files);
    free(builder->chunks);
    free(builder->layers);
    json_decref(builder->positions);
}

static uint32_t find_or_add_layer(struct table_builder *builder, uint32_t pack)
{
    struct pack_layout *layout = builder->layout;
    uint32_t *layer = &builder->layers[pack];

    if (*layer == 0) {
        const struct object *object = &builder->index->packs[pack].object;
        const struct sha256_hex hex = sha256_to_hex(&object->digest);

        *layer = (uint32_t)json_integer_value(json_object_get(builder->positions, hex.text));
        if (*layer == 0) {
            layout->packs[layout->pack_count++] = *object;
            *layer = (uint32_t)layout->pack_count;
            (void)json_object_set_new(builder->positions, hex.text, json_integer(*layer));
        }
    }
    return *layer - 1;
}

static void add_file_to_table(struct table_builder *builder, const struct planned_file *planned,
                              struct chunked_file *file)
{
    file->chunks = builder->chunks + builder->chunk_count;
    for (; file->count < planned->count; file->count++) {
        const uint32_t position = planned->chunks[file->count];
        struct chunk *chunk = &builder->chunks[builder->chunk_count++];

        if (position & PLANNED_ZEROS) {
            *chunk = (struct chunk){.length = position & ~PLANNED_ZEROS, .form = CHUNK_ZERO};
        } else {
            *chunk = builder->index->chunks[position];
            chunk->pack = find_or_add_layer(builder, chunk->pack);
        }
        chunk->start = file->bytes;
        file->bytes += chunk->length;
    }
}

/* NOLINTBEGIN(clang-analyzer-unix.Malloc): it does not see that table_builder_done() is called. */
int plan_make_table(const struct manifest *manifest, const struct pack_plan *plan,
                    struct pack_layout *layout, struct error *error)
{
    const size_t count = manifest->file_count, packs = plan->index.pack_count;
    CLEANUP(table_builder_done)
    struct table_builder builder = {.index = &plan->index,
                                    .layout = layout,
                                    .planned = calloc(count + 1, sizeof *builder.planned),
                                    .files = calloc(count + 1, sizeof *builder.files),
                                    .chunks = calloc(plan->chunk_count + 1, sizeof *builder.chunks),
                                    .layers = calloc(packs + 1, sizeof *builder.layers),
                                    .positions = json_object()};

    layout->packs = calloc(packs + 1, sizeof *layout->packs);
    if (!builder.planned || !builder.files || !builder.chunks || !builder.layers || !layout->packs)
        return error_set(error, "out-of-memory", ENOMEM, "Too many chunks in a snapshot");
    for (size_t i = 0; i < plan->file_count; i++) {
        const struct pack_input *input = plan->files[i].input;

        if (input)
            builder.planned[input->number] = &plan->files[i];
    }
    for (size_t i = 0; i < count; i++) {
        struct chunked_file *file = &builder.files[i];

        file->path = manifest->files[i].path;
        if (builder.planned[i])
            add_file_to_table(&builder, builder.planned[i], file);
        if (file->bytes != manifest->files[i].bytes)
            return error_set(error, "snapshot-chunks", EBADMSG, "Not all of '%s' was packed",
                             file->path);
    }
    return chunk_table_format(builder.files, count, &layout->table, &layout->table_bytes, error);
}
/* NOLINTEND(clang-analyzer-unix.Malloc) */

void pack_layout_done(struct pack_layout *layout)
{
    free(layout->table);
    free(layout->packs);
    *layout = (struct pack_layout){0};
}
