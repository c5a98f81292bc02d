/* SPDX-License-Identifier: Apache-2.0 */
#include "data/blob/blob.h"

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
