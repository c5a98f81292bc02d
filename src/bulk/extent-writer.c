/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An external merge sort. Whenever the buffer is full, it is sorted and appended to a file as a
 * run. At the end all runs are read at the same time, and the smallest of their next extents is
 * written to the index.
 */
#include "bulk/extent-writer.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "basic/file.h"
#include "basic/text.h"
#include "format/layout.h"

enum {
    RUN_EXTENTS = 65536, /* 4 MiB */
    MERGE_EXTENTS = 64,  /* extents that are read from a run at a time */
    OUTPUT_RECORDS = 1024,
};

struct extent_writer {
    int directory;
    int spool; /* file with the complete runs; -1: no run was written yet */
    uint64_t spooled;
    struct extent *buffer;
    size_t count;
};

/* A sorted run while it is merged. */
struct run {
    const struct extent *next; /* extents in memory */
    const struct extent *end;
    uint64_t position; /* extents that are still in the spool: number of the first */
    uint64_t left;     /* and their count */
    struct extent *buffer;
};

struct merge {
    int spool;
    struct run *runs;
    struct run **heap; /* binary heap; the first run has the smallest next extent */
    size_t count;
    struct extent *buffers;
};

/* The index that is being written. */
struct output {
    int fd;
    const struct extent_shards *shards;
    struct extent previous;
    struct extent_totals totals;
    size_t filled;
    unsigned char buffer[OUTPUT_RECORDS * EXTENT_RECORD_BYTES];
};

static int write_error(int number, struct error *error)
{
    return error_set(error, snapshot_write_code(number), number,
                     "Can't write the index of bulk data");
}

struct extent_writer *extent_writer_new(int directory)
{
    struct extent_writer *writer = allocate(sizeof *writer);

    writer->directory = directory;
    writer->spool = -1;
    writer->buffer = allocate(RUN_EXTENTS * sizeof *writer->buffer);
    return writer;
}

static int compare_extents(const void *a, const void *b)
{
    return extent_compare(a, b);
}

static int open_spool(struct extent_writer *writer)
{
    static const char name[] = ".extents";

    writer->spool =
        openat(writer->directory, name, O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (writer->spool < 0)
        return -errno;
    return unlinkat(writer->directory, name, 0) < 0 ? -errno : 0;
}

static int spool_run(struct extent_writer *writer, struct error *error)
{
    int r = writer->spool < 0 ? open_spool(writer) : 0;

    if (r < 0)
        return write_error(r, error);
    qsort(writer->buffer, writer->count, sizeof *writer->buffer, compare_extents);
    r = file_write_all(writer->spool, writer->buffer, writer->count * sizeof *writer->buffer);
    if (r < 0)
        return write_error(r, error);
    writer->spooled += writer->count;
    writer->count = 0;
    return 0;
}

int extent_writer_add(struct extent_writer *writer, const struct extent *extent,
                      struct error *error)
{
    if (writer->count == RUN_EXTENTS) {
        int r = spool_run(writer, error);

        if (r < 0)
            return r;
    }
    writer->buffer[writer->count++] = *extent;
    return 0;
}

static int flush_output(struct output *output, struct error *error)
{
    int r = file_write_all(output->fd, output->buffer, output->filled);

    output->filled = 0;
    return r < 0 ? write_error(r, error) : 0;
}

static int write_extent(struct output *output, const struct extent *extent, struct error *error)
{
    int r = extent_check(extent, &output->previous, output->shards, error);

    if (r < 0)
        return r;
    if (output->filled == sizeof output->buffer) {
        r = flush_output(output, error);
        if (r < 0)
            return r;
    }
    extent_encode(extent, output->buffer + output->filled);
    output->filled += EXTENT_RECORD_BYTES;
    output->previous = *extent;
    output->totals.extents++;
    output->totals.kinds[extent->kind] += extent->length;
    if (extent->form == EXTENT_ZERO)
        output->totals.zero += extent->length;
    else
        output->totals.saved += extent->length - extent_padded(extent);
    return 0;
}

/* Reads the next extents of a run if it has none in memory. */
static int run_refill(struct merge *merge, struct run *run, struct error *error)
{
    size_t count = run->left < MERGE_EXTENTS ? (size_t)run->left : MERGE_EXTENTS;
    size_t length = count * sizeof *run->buffer;
    ssize_t n;

    if (run->next != run->end || run->left == 0)
        return 0;
    do
        n = pread(merge->spool, run->buffer, length, (off_t)(run->position * sizeof *run->buffer));
    while (n < 0 && errno == EINTR);
    if (n != (ssize_t)length)
        return error_set(error, "snapshot-read", n < 0 ? errno : EIO,
                         "Can't read the extents written so far");
    run->next = run->buffer;
    run->end = run->buffer + count;
    run->position += count;
    run->left -= count;
    return 0;
}

/* Moves the run at `parent` down until the heap is in order. */
static void heap_move_down(struct merge *merge, size_t parent)
{
    for (;;) {
        size_t child = 2 * parent + 1;
        struct run *moved = merge->heap[parent];

        if (child >= merge->count)
            return;
        if (child + 1 < merge->count &&
            extent_compare(merge->heap[child + 1]->next, merge->heap[child]->next) < 0)
            child++;
        if (extent_compare(moved->next, merge->heap[child]->next) <= 0)
            return;
        merge->heap[parent] = merge->heap[child];
        merge->heap[child] = moved;
        parent = child;
    }
}

static void merge_done(struct merge *merge)
{
    free(merge->runs);
    free(merge->heap);
    free(merge->buffers);
}

/* Opens all runs: those in the spool, and the extents that are still in the buffer of the
 * writer. */
static int merge_prepare(struct merge *merge, const struct extent_writer *writer,
                         struct error *error)
{
    size_t spooled = (size_t)(writer->spooled / RUN_EXTENTS);

    merge->spool = writer->spool;
    merge->runs = calloc(spooled + 1, sizeof *merge->runs);
    merge->heap = calloc(spooled + 1, sizeof(struct run *));
    merge->buffers = calloc(spooled * MERGE_EXTENTS + 1, sizeof *merge->buffers);
    if (!merge->runs || !merge->heap || !merge->buffers)
        return error_set(error, "out-of-memory", ENOMEM, "Too many extents in a snapshot");
    for (size_t i = 0; i < spooled; i++) {
        struct run *run = &merge->runs[i];
        int r;

        run->position = (uint64_t)i * RUN_EXTENTS;
        run->left = RUN_EXTENTS;
        run->buffer = merge->buffers + i * MERGE_EXTENTS;
        r = run_refill(merge, run, error);
        if (r < 0)
            return r;
        merge->heap[merge->count++] = run;
    }
    merge->runs[spooled].next = writer->buffer;
    merge->runs[spooled].end = writer->buffer + writer->count;
    if (writer->count)
        merge->heap[merge->count++] = &merge->runs[spooled];
    for (size_t i = merge->count / 2; i > 0; i--)
        heap_move_down(merge, i - 1);
    return 0;
}

static int merge_runs(struct merge *merge, struct output *output, struct error *error)
{
    while (merge->count > 0) {
        struct run *run = merge->heap[0];
        int r = write_extent(output, run->next++, error);

        if (r < 0)
            return r;
        r = run_refill(merge, run, error);
        if (r < 0)
            return r;
        if (run->next == run->end)
            merge->heap[0] = merge->heap[--merge->count];
        heap_move_down(merge, 0);
    }
    return 0;
}

int extent_writer_finish(struct extent_writer *writer, int fd, const struct extent_shards *shards,
                         struct extent_totals *ret_totals, struct error *error)
{
    CLEANUP(merge_done) struct merge merge = {0};
    CLEANUP(free_ptr) struct output *output = allocate(sizeof *output);
    int r;

    assert(writer->spooled % RUN_EXTENTS == 0);
    qsort(writer->buffer, writer->count, sizeof *writer->buffer, compare_extents);
    r = merge_prepare(&merge, writer, error);
    if (r < 0)
        return r;
    output->fd = fd;
    output->shards = shards;
    extent_encode_header(writer->spooled + writer->count, output->buffer);
    output->filled = EXTENT_RECORD_BYTES;
    r = merge_runs(&merge, output, error);
    if (r < 0)
        return r;
    r = flush_output(output, error);
    if (r < 0)
        return r;
    *ret_totals = output->totals;
    return 0;
}

void extent_writer_free(struct extent_writer *writer)
{
    if (!writer)
        return;
    close_fd(&writer->spool);
    free(writer->buffer);
    free(writer);
}
