/* SPDX-License-Identifier: Apache-2.0 */
#include "data/blob/blob.h"

#include <errno.h>
#include <sys/param.h>

#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/format/chunks.h"

enum {
    READS_SCARCE = 2,
    READS_MINIMUM = 64,
    READS_MAXIMUM = 256,
    MEMORY_SHARE = 16,
    SPARE_SHARE = 8, /* a few steps run at the same time, and a read needs its bytes twice */
    RESTORE_BYTES = 24 << 20, /* of CRIU and the helpers */
};

int blobs_prepare(struct blobs *blobs, enum blobs_purpose purpose, struct error *error)
{
    return blobs->ops->prepare ? blobs->ops->prepare(blobs, purpose, error) : 0;
}

void blobs_yield_ahead(struct blobs *blobs)
{
    if (blobs->ops->yield_ahead)
        blobs->ops->yield_ahead(blobs);
}

int blobs_explain(struct blobs *blobs, int result, struct error *error)
{
    if (result == -ECANCELED)
        return interrupt_check(error);
    return result == -EREMOTEIO && blobs->ops->explain ? blobs->ops->explain(blobs, error) : 0;
}

bool blobs_show_damage(const struct blobs *blobs, int result)
{
    return blobs->remote && (result == -EBADMSG || result == -ENOENT);
}

void blobs_name_damage(const struct blobs *blobs, const struct chunked_file *file, char **text)
{
    CLEANUP(free_ptr)
    char *objects = file && blobs->ops->name_damage ? blobs->ops->name_damage(blobs, file) : NULL;
    CLEANUP(free_ptr) char *before = objects ? *text : NULL;

    if (before)
        *text = text_format("%s; %s", before, objects);
}

int blobs_report(struct blobs *blobs, const char *path, int result, struct error *error)
{
    int r = blobs_explain(blobs, result, error);

    if (r < 0)
        return r;
    if (!blobs_show_damage(blobs, result))
        return error_set(error, "snapshot-read", result, "Can't read '%s'", path);
    if (result == -ENOENT)
        (void)error_set(error, "snapshot-damaged", ENOENT, "'%s' is missing in the store", path);
    else
        (void)error_set(error, "snapshot-damaged", 0, "'%s' does not match its checksum", path);
    if (error && blobs->table)
        blobs_name_damage(blobs, chunk_table_find(blobs->table, path), &error->message);
    return -EBADMSG;
}

void blobs_leave_memory(struct blobs *blobs, uint64_t bytes)
{
    const uint64_t usable = memory_usable();

    blobs->step_memory = (usable - MIN(usable, bytes + RESTORE_BYTES)) / SPARE_SHARE + 1;
}

uint64_t blobs_affordable_memory(const struct blobs *blobs)
{
    const uint64_t share = memory_usable() / MEMORY_SHARE;

    return blobs->step_memory ? MIN(share, blobs->step_memory) : share;
}

struct blob_window blob_remote_window(const struct blobs *blobs, unsigned threads)
{
    const uint64_t affordable = blobs_affordable_memory(blobs);
    const size_t factor = threads >= 16 ? 4 : threads >= 8 ? 2 : 1;
    struct blob_window window = {.reads = MIN(MAX(threads * 32, READS_MINIMUM), READS_MAXIMUM),
                                 .read_bytes = factor * BLOB_REMOTE_READ_BYTES};

    while (window.read_bytes > BLOB_REMOTE_READ_BYTES &&
           window.reads * window.read_bytes > affordable)
        window.read_bytes /= 2;
    window.reads = (unsigned)MIN(window.reads, MAX(affordable / window.read_bytes, READS_SCARCE));
    return window;
}

int blob_open(struct blobs *blobs, const char *path, struct blob **ret_blob)
{
    return blobs->ops->open(blobs, path, ret_blob);
}

int blob_read(struct blob *blob, uint64_t offset, void *buffer, size_t length, size_t *ret_length)
{
    const struct blob_ops *ops = blob->blobs->ops;
    struct blob_io io = {.blob = blob, .offset = offset, .length = length, .buffer = buffer};
    struct blob_io *complete;
    struct blob_queue *queue;
    int r = ops->queue_new(blob->blobs, BLOB_CACHED, 1, &queue);

    if (r < 0)
        return r;
    r = ops->read(queue, &io);
    while (r == BLOB_PENDING) {
        if (ops->complete(queue, true, &complete) == 0)
            r = io.result;
        else if (ops->cancel && interrupt_check(NULL) < 0)
            ops->cancel(queue);
    }
    ops->queue_free(queue);
    if (r == 0)
        *ret_length = io.done;
    return r;
}

void blob_close(struct blob *blob)
{
    if (blob)
        blob->blobs->ops->close(blob);
}

void blobs_free(struct blobs *blobs)
{
    if (blobs)
        blobs->ops->free(blobs);
}
