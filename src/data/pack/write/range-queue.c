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
    return file->known - file->taken;
}

static void extend_queued_file(struct range_queue *queue, struct queued_file *file, uint64_t bytes)
{
    queue->waiting += bytes - file->known;
    file->known = bytes;
}

int range_queue_follow(struct range_queue *queue, struct shard_stream *stream, struct error *error)
{
    for (unsigned shard = 0; shard < MANIFEST_SHARDS_MAXIMUM; shard++) {
        const uint64_t bytes = shard_stream_length(stream, shard);
        struct queued_file **file = &queue->growing[shard];

        if (bytes == 0)
            continue;
        if (!*file) {
            CLEANUP(free_ptr) char *path = text_format(BULK_DIRECTORY "/%u", shard);

            *file = add_queued_file(queue, path, false);
            if (!*file)
                return report_exhausted(error);
            (*file)->input.stream = stream;
            (*file)->input.shard = shard;
        }
        extend_queued_file(queue, *file, bytes);
    }
    return 0;
}

static int complete_file(struct range_queue *queue, struct queued_file *file,
                         const struct manifest *manifest, const struct manifest_file *entry)
{
    if (!file)
        return -ENOMEM;
    extend_queued_file(queue, file, entry->bytes);
    file->input.number = (size_t)(entry - manifest->files);
    return 0;
}

static bool has_streamed_shards(const struct range_queue *queue, const struct manifest *manifest)
{
    for (size_t i = 0; i < MANIFEST_SHARDS_MAXIMUM; i++) {
        const struct queued_file *file = queue->growing[i];

        if (file && (i >= manifest->shard_count || manifest->shards[i]->bytes != file->known ||
                     !text_equal(manifest->shards[i]->path, file->input.path)))
            return false;
    }
    return true;
}

int range_queue_complete(struct range_queue *queue, const struct manifest *manifest,
                         struct error *error)
{
    int r = 0;

    if (!has_streamed_shards(queue, manifest))
        return error_set(error, "snapshot-extents", EBADMSG,
                         "The snapshot lacks bulk data that was sent for it");
    for (size_t i = 0; r == 0 && i < manifest->shard_count; i++) {
        struct queued_file *file = queue->growing[i];

        r = complete_file(queue,
                          file ? file : add_queued_file(queue, manifest->shards[i]->path, false),
                          manifest, manifest->shards[i]);
    }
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
    if (file->input.stream)
        shard_stream_take(file->input.stream, file->input.shard, file->taken);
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
