/* SPDX-License-Identifier: Apache-2.0 */
#include "bulk/read-queue.h"

#include <errno.h>
#include <liburing.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "basic/text.h"
#include "copy/collapse.h"
#include "copy/engine.h"

enum { DEPTH = 8, SLOT_SIZE = 1 << 20 };

struct read_slot {
    int direct; /* bulk_direct_shard() */
    bool pending;
    int result; /* of the read into this slot; 0: there was none */
};

struct read_queue {
    const struct bulk *bulk;
    const struct extent *extents;
    size_t count, started, finished;
    struct read_slot slots[DEPTH]; /* extent N has slot N % DEPTH */
    char *blocks;                  /* of all slots */
    char *buffer;                  /* for blocking reads and decompressed data */
    enum { RING_UNTRIED, RING_OPEN, RING_UNAVAILABLE } ring_state;
    struct io_uring ring;
};

unsigned read_queue_threads(const struct bulk *bulk)
{
    unsigned blocking = bulk_threads(bulk), processors = copy_threads(0);
    struct io_uring ring;

    if (blocking == processors || io_uring_queue_init(DEPTH, &ring, 0) < 0)
        return blocking;
    io_uring_queue_exit(&ring);
    /* A queue runs empty at the end of each list. Another thread uses the disk meanwhile. */
    return processors + 1;
}

int read_queue_new(const struct bulk *bulk, struct read_queue **ret_queue, struct error *error)
{
    CLEANUP(free_read_queue) struct read_queue *queue = allocate(sizeof *queue);

    queue->bulk = bulk;
    queue->blocks = aligned_alloc(HUGE_PAGE, DEPTH * SLOT_SIZE);
    queue->buffer = aligned_alloc(EXTENT_ALIGNMENT, EXTENT_STORED_MAXIMUM);
    if (!queue->blocks || !queue->buffer)
        return error_set(error, "out-of-memory", ENOMEM, "Can't allocate a buffer for copying");
    /* A disk accepts only so many separate pages in one request. */
    (void)madvise(queue->blocks, DEPTH * SLOT_SIZE, MADV_HUGEPAGE);
    *ret_queue = STEAL_PTR(queue);
    return 0;
}

void read_queue_set(struct read_queue *queue, const struct extent *extents, size_t count)
{
    queue->extents = extents;
    queue->count = count;
    queue->started = queue->finished = 0;
}

/* The ring is created for the first direct read. Most restores make none. */
static struct io_uring_sqe *get_ring_entry(struct read_queue *queue)
{
    if (queue->ring_state == RING_UNTRIED)
        queue->ring_state =
            io_uring_queue_init(DEPTH, &queue->ring, 0) == 0 ? RING_OPEN : RING_UNAVAILABLE;
    return queue->ring_state == RING_OPEN ? io_uring_get_sqe(&queue->ring) : NULL;
}

static int start_queued_read(struct read_queue *queue, size_t index)
{
    const struct extent *extent = &queue->extents[index];
    struct read_slot *slot = &queue->slots[index % DEPTH];
    struct io_uring_sqe *entry;
    int r;

    *slot = (struct read_slot){
        .direct = extent->form == EXTENT_ZERO ? -1 : bulk_direct_shard(queue->bulk, extent)};
    entry = slot->direct >= 0 && extent_padded(extent) <= SLOT_SIZE ? get_ring_entry(queue) : NULL;
    if (!entry)
        return 0;
    io_uring_prep_read(entry, slot->direct, queue->blocks + index % DEPTH * SLOT_SIZE,
                       (unsigned)extent_padded(extent), extent->offset);
    io_uring_sqe_set_data(entry, slot);
    r = io_uring_submit(&queue->ring);
    slot->pending = r == 1;
    return r == 1 ? 0 : r < 0 ? r : -EAGAIN;
}

static int await_queued_read(struct read_queue *queue, const struct read_slot *slot)
{
    while (slot->pending) {
        struct io_uring_cqe *completion;
        struct read_slot *done;
        int r = io_uring_wait_cqe(&queue->ring, &completion);

        if (r == -EINTR)
            continue;
        if (r < 0)
            return r;
        done = io_uring_cqe_get_data(completion);
        *done = (struct read_slot){.direct = -1, .result = completion->res};
        io_uring_cqe_seen(&queue->ring, completion);
    }
    return 0;
}

int read_queue_next(struct read_queue *queue, const void **ret_data, struct error *error)
{
    size_t index = queue->finished++;
    const struct extent *extent = &queue->extents[index];
    const struct read_slot *slot = &queue->slots[index % DEPTH];
    int r = 0;

    /* The slot of the previous extent is reused only now, because the caller had its data until
     * this call. */
    while (r == 0 && queue->started < queue->count && queue->started < index + DEPTH)
        r = start_queued_read(queue, queue->started++);
    if (r == 0)
        r = await_queued_read(queue, slot);
    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't read bulk data with io_uring");
    if (extent->form == EXTENT_ZERO) {
        *ret_data = NULL;
        return 0;
    }
    /* An ordinary read also follows one that has failed, and reports the reason. */
    if (slot->result != (int)extent_padded(extent))
        return bulk_view_extent(queue->bulk, extent, slot->direct, queue->buffer, ret_data, error);
    return bulk_decode_extent(extent, queue->blocks + index % DEPTH * SLOT_SIZE, queue->buffer,
                              ret_data, error);
}

void read_queue_free(struct read_queue *queue)
{
    int r = 0;

    if (!queue)
        return;
    for (size_t i = 0; r == 0 && i < DEPTH; i++)
        r = await_queued_read(queue, &queue->slots[i]);
    if (queue->ring_state == RING_OPEN)
        io_uring_queue_exit(&queue->ring);
    if (r == 0) /* else the disk may still write there */
        free(queue->blocks);
    free(queue->buffer);
    free(queue);
}
