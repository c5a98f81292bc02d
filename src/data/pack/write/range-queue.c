/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/range-queue.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/format/layout.h"

enum { SMALL_FILE_BYTES = 2 << 20 };

struct queued_file {
    struct pack_input input;
    uint64_t known; /* bytes that are final */
    uint64_t taken; /* bytes that are in ranges */

    /* The extents from the journal. */
    size_t followed;
    uint64_t history;
    bool out_of_order;
};

struct file_list {
    struct queued_file **files;
    size_t count;
};

struct range_queue {
    struct queued_file *growing[MANIFEST_SHARDS_MAXIMUM];
    struct file_list large;
    struct file_list small; /* each is one range; in the order of their paths */
    size_t small_taken;
    uint64_t waiting;
    bool complete;
};

static int report_exhausted(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "Too many files in a snapshot");
}

struct range_queue *range_queue_new(void)
{
    return allocate(sizeof(struct range_queue));
}

/* NULL: memory is exhausted. */
static struct queued_file *add_queued_file(struct range_queue *queue, const char *path, bool small)
{
    struct file_list *list = small ? &queue->small : &queue->large;
    struct queued_file *file;

    if (ARRAY_GROW(list->files, list->count) < 0)
        return NULL;
    file = allocate(sizeof *file);
    file->input = (struct pack_input){
        .path = text_copy(path), .serial = queue->small.count + queue->large.count, .small = small};
    return list->files[list->count++] = file;
}

static uint64_t count_waiting_bytes(const struct queued_file *file)
{
    return file->input.stale ? 0 : file->known - file->taken;
}

static uint64_t extend_history(uint64_t history, const struct stored_extent *extent)
{
    return (history + extent->offset + extent->length) * 0x9e3779b97f4a7c15U + extent->mark;
}

int range_queue_follow(struct range_queue *queue, const struct stored_extent *extent,
                       struct error *error)
{
    struct queued_file *file = queue->growing[extent->shard];

    if (!file) {
        CLEANUP(free_ptr) char *path = text_format(BULK_DIRECTORY "/%u", extent->shard);

        file = queue->growing[extent->shard] = add_queued_file(queue, path, false);
    }
    if (!file)
        return report_exhausted(error);
    file->out_of_order |= extent->offset != file->known;
    if (file->out_of_order)
        return 0;
    file->followed++;
    file->history = extend_history(file->history, extent);
    file->known += extent->length;
    queue->waiting += extent->length;
    return 0;
}

struct extent_list {
    struct stored_extent *extents;
    size_t count;
};

static int compare_stored(const void *left, const void *right)
{
    const struct stored_extent *a = left, *b = right;

    if (a->shard != b->shard)
        return a->shard < b->shard ? -1 : 1;
    if (a->offset != b->offset)
        return a->offset < b->offset ? -1 : 1;
    return (a->length > b->length) - (a->length < b->length);
}

/* Sorts the extents by where they are stored. */
static int list_stored(const struct extent_index *index, struct extent_list *list)
{
    list->extents = calloc(index->count + 1, sizeof *list->extents);
    if (!list->extents)
        return -ENOMEM;
    for (size_t i = 0; i < index->count; i++) {
        if (extent_is_in_shard(&index->extents[i]))
            list->extents[list->count++] = stored_extent_of(&index->extents[i]);
    }
    qsort(list->extents, list->count, sizeof *list->extents, compare_stored);
    return 0;
}

/* Whether the journal has described the beginning of this shard. It has not if the job that wrote
 * the extents was given up. */
static bool is_beginning_of(const struct queued_file *file, const struct manifest_file *shard,
                            const struct extent_list *own)
{
    uint64_t history = 0;

    if (file->out_of_order || file->followed > own->count ||
        !text_equal(file->input.path, shard->path))
        return false;
    for (size_t i = 0; i < file->followed; i++)
        history = extend_history(history, &own->extents[i]);
    return history == file->history;
}

static int complete_file(struct range_queue *queue, struct queued_file *file,
                         const struct manifest *manifest, const struct manifest_file *entry)
{
    if (!file)
        return -ENOMEM;
    file->known = entry->bytes;
    file->input.number = (size_t)(entry - manifest->files);
    file->input.stale = false;
    queue->waiting += count_waiting_bytes(file);
    return 0;
}

static int complete_shards(struct range_queue *queue, const struct manifest *manifest,
                           const struct extent_list *all)
{
    size_t next = 0;
    int r = 0;

    for (size_t i = 0; i < queue->large.count; i++)
        queue->large.files[i]->input.stale = true;
    queue->waiting = 0;
    for (size_t i = 0; r == 0 && i < manifest->shard_count; i++) {
        struct extent_list own = {.extents = all->extents + next};
        struct queued_file *file = queue->growing[i];

        for (; next < all->count && all->extents[next].shard == i; next++)
            own.count++;
        if (!file || !is_beginning_of(file, manifest->shards[i], &own))
            file = add_queued_file(queue, manifest->shards[i]->path, false);
        r = complete_file(queue, file, manifest, manifest->shards[i]);
    }
    return r;
}

int range_queue_complete(struct range_queue *queue, const struct manifest *manifest,
                         const struct extent_index *index, struct error *error)
{
    struct extent_list all = {0};
    int r = list_stored(index, &all);

    if (r == 0)
        r = complete_shards(queue, manifest, &all);
    free(all.extents);
    for (size_t i = 0; r == 0 && i < manifest->file_count; i++) {
        const struct manifest_file *entry = &manifest->files[i];
        const bool small = entry->bytes <= SMALL_FILE_BYTES;

        if (!entry->shard && entry->bytes > 0)
            r = complete_file(queue, add_queued_file(queue, entry->path, small), manifest, entry);
    }
    queue->complete = true;
    return r < 0 ? report_exhausted(error) : 0;
}

/* NULL: no file has bytes that wait. */
static struct queued_file *choose_next_file(struct range_queue *queue)
{
    struct queued_file *longest = NULL;
    uint64_t most = 0;

    if (queue->small_taken < queue->small.count)
        return queue->small.files[queue->small_taken++];
    for (size_t i = 0; i < queue->large.count; i++) {
        if (count_waiting_bytes(queue->large.files[i]) > most) {
            longest = queue->large.files[i];
            most = count_waiting_bytes(longest);
        }
    }
    return longest;
}

bool range_queue_next(struct range_queue *queue, struct input_range *ret_range)
{
    struct queued_file *file = choose_next_file(queue);
    const bool last =
        !file || count_waiting_bytes(file) < INPUT_RANGE_BYTES + INPUT_RANGE_OVERLAP_BYTES;
    uint64_t length;

    if (!file || (last && !queue->complete))
        return false;
    length = last ? count_waiting_bytes(file) : INPUT_RANGE_BYTES;
    queue->waiting -= length;
    *ret_range = (struct input_range){.input = &file->input,
                                      .from = file->taken,
                                      .to = file->taken + length,
                                      .exact_from = file->taken == 0,
                                      .exact_to = last,
                                      .left = queue->complete ? queue->waiting : UINT64_MAX};
    file->taken += length;
    return true;
}

uint64_t range_queue_bytes(const struct range_queue *queue)
{
    return queue->waiting;
}

bool range_queue_is_exhausted(const struct range_queue *queue)
{
    return queue->complete && queue->waiting == 0;
}

static void file_list_done(struct file_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        free(list->files[i]->input.path);
        free(list->files[i]);
    }
    free(list->files);
}

void range_queue_free(struct range_queue *queue)
{
    if (!queue)
        return;
    file_list_done(&queue->large);
    file_list_done(&queue->small);
    free(queue);
}
