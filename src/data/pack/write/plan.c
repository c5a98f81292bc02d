/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/plan.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/basic/array.h"

enum {
    /* The table has room for 4 million. */
    SMALL_CHUNKS = 2000000,
    LARGE_CHUNKS = 750000,

    /* A pack goes over one slow connection, so speed comes from having many. They grow with the
     * snapshot, so that the artifact can list them: 2 TB have about 9000. */
    PACK_BYTES_FIRST = 8 << 20,
    PACKED_SHARE = 256,
    /* The last packs shrink again, so that all connections finish at about the same time. */
    PACK_BYTES_LAST = 4 << 20,
    LEFT_SHARE = 64,

    RUN_BYTES_MINIMUM = 64 << 10,
    RUN_SPACING_BYTES = 512 << 10,
    FRAGMENTATION_MAXIMUM = 16 * RUN_SPACING_BYTES,

    USED_SHARE = 4, /* a pack of another snapshot is kept alive for a quarter of its bytes */
    /* Sharing takes the layers only up to this. The document has room for about 25 000. */
    SHARED_LAYERS_MAXIMUM = 20000,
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

static uint64_t choose_pack_bytes(const struct pack_plan *plan)
{
    const uint64_t bytes =
        MIN(MAX(plan->packed / PACKED_SHARE, PACK_BYTES_FIRST), PACK_BYTES_MAXIMUM);

    return MIN(bytes, MAX(plan->left / LEFT_SHARE, PACK_BYTES_LAST));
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
        if (chunk_index_add_pack(index, &(struct indexed_pack){.own = true}) < 0)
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
    if (range->input->stale)
        return 0;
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

/* --- packs that are dropped --- */

static bool is_part_of_snapshot(const struct planned_file *file)
{
    return file->input && !file->input->stale;
}

/* A stale input may have changed after it was cut, so its packs may not have what their digests
 * say. Other files may refer to them. */
static void drop_stale_packs(struct pack_plan *plan, const struct planned_file *file)
{
    struct chunk_index *index = &plan->index;

    for (size_t i = 0; i < file->count; i++) {
        if (!(file->chunks[i] & PLANNED_ZEROS)) {
            struct indexed_pack *pack = &index->packs[index->chunks[file->chunks[i]].pack];

            pack->dropped |= pack->own;
        }
    }
}

static int count_used_bytes(struct pack_plan *plan)
{
    struct chunk_index *index = &plan->index;
    CLEANUP(free_ptr) bool *used = calloc(index->chunk_count + 1, sizeof *used);

    if (!used)
        return -ENOMEM;
    for (size_t i = 0; i < plan->file_count; i++) {
        const struct planned_file *file = &plan->files[i];

        for (size_t k = 0; is_part_of_snapshot(file) && k < file->count; k++) {
            if (!(file->chunks[k] & PLANNED_ZEROS))
                used[file->chunks[k]] = true;
        }
    }
    for (size_t i = 0; i < index->chunk_count; i++)
        index->packs[index->chunks[i].pack].used += used[i] ? index->chunks[i].stored : 0;
    return 0;
}

static int compare_used(const void *left, const void *right)
{
    const struct indexed_pack *a = *(struct indexed_pack *const *)left;
    const struct indexed_pack *b = *(struct indexed_pack *const *)right;

    if (a->used != b->used)
        return a->used > b->used ? -1 : 1;
    return (a > b) - (a < b);
}

static int drop_underused_packs(struct chunk_index *index)
{
    CLEANUP(free_ptr) struct indexed_pack **kept = calloc(index->pack_count + 1, sizeof *kept);
    size_t count = 0, own = 0;

    if (!kept)
        return -ENOMEM;
    for (size_t i = 0; i < index->pack_count; i++) {
        struct indexed_pack *pack = &index->packs[i];

        if (pack->own)
            own++;
        else if (pack->used == 0 || pack->used < pack->object.bytes / USED_SHARE)
            pack->dropped = true;
        else
            kept[count++] = pack;
    }
    qsort(kept, count, sizeof *kept, compare_used);
    for (size_t i = 0; i < count; i++)
        kept[i]->dropped = own + i >= SHARED_LAYERS_MAXIMUM;
    return 0;
}

int plan_finish(struct pack_plan *plan, struct error *error)
{
    for (size_t i = 0; i < plan->file_count; i++) {
        if (!is_part_of_snapshot(&plan->files[i]))
            drop_stale_packs(plan, &plan->files[i]);
    }
    if (count_used_bytes(plan) < 0 || drop_underused_packs(&plan->index) < 0)
        return report_large_plan(error);
    return plan_replace_dropped(plan, error);
}

static int replace_in_file(struct pack_plan *plan, const struct planned_file *file)
{
    const struct chunk_index *index = &plan->index;
    uint64_t start = 0;

    for (size_t i = 0; i < file->count; i++) {
        const uint32_t position = file->chunks[i];

        if (position & PLANNED_ZEROS) {
            start += position & ~PLANNED_ZEROS;
            continue;
        }
        if (index->packs[index->chunks[position].pack].dropped &&
            add_to_pending_pack(plan, &plan->mixed, position, file->input, start) < 0)
            return -ENOMEM;
        start += index->chunks[position].length;
    }
    return 0;
}

int plan_replace_dropped(struct pack_plan *plan, struct error *error)
{
    int r = close_pending_pack(plan, &plan->mixed);

    plan->left = UINT64_MAX;
    for (size_t i = 0; r == 0 && i < plan->file_count; i++) {
        if (is_part_of_snapshot(&plan->files[i]))
            r = replace_in_file(plan, &plan->files[i]);
    }
    if (r == 0)
        r = close_pending_pack(plan, &plan->mixed);
    return r < 0 ? report_large_plan(error) : 0;
}

/* --- full packs --- */

const struct pending_pack *plan_next_pack(struct pack_plan *plan)
{
    for (; plan->full_taken < plan->full_count; plan->full_taken++) {
        struct pending_pack *pending = &plan->full[plan->full_taken];

        if (!plan->index.packs[pending->pack].dropped)
            return pending;
        pending_pack_done(pending);
    }
    return NULL;
}

struct pending_pack plan_take_pack(struct pack_plan *plan)
{
    return plan->full[plan->full_taken++];
}

void plan_record_pack(struct pack_plan *plan, const struct pending_pack *pending)
{
    struct chunk_index *index = &plan->index;

    index->packs[pending->pack].object = pending->object;
    for (size_t i = 0; !index->packs[pending->pack].dropped && i < pending->count; i++)
        index->chunks[pending->chunks[i].position] = pending->chunks[i].chunk;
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

        if (input && !input->stale)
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
