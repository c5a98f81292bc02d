/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the files of a version into a directory. They are divided into parts, and the record of
 * the partial copy has a byte for each part, which is set after the part was written. A power
 * failure can make the record wrong, which the verification of the copy finds.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/copy/helper.h"
#include "data/copy/thread-pool.h"
#include "data/copy/zeros.h"
#include "data/format/chunks.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/snapshot/copy-version.h"
#include "data/store/directory-partial.h"

enum {
    PART_BYTES = CHUNK_BYTES_MAXIMUM,
    REMOTE_READS = 96, /* of all threads */
};

struct file_part {
    const struct manifest_file *file;
    uint64_t offset;
    uint32_t length;
    bool arrived;
};

struct file_copy {
    const struct original *original;
    const struct partial_copy *partial;
    const struct progress *progress;
    struct file_part *parts;
    size_t count;
    uint64_t total; /* of the parts that are missing */
    uint64_t rate, begun;
    unsigned depth; /* of each thread's queue */
    atomic_size_t next;
    atomic_uint_least64_t started, written;
};

struct part_read {
    struct blob_io io;
    const struct file_part *part;
};

static int report_unwritable(const char *path, int number, struct error *error)
{
    return error_set(error, snapshot_write_code(number), number, "Can't write '%s'", path);
}

static int add_range(struct file_copy *copy, const struct manifest_file *file, uint64_t offset,
                     uint32_t length)
{
    struct file_part *last = copy->count ? &copy->parts[copy->count - 1] : NULL;

    if (last && last->file == file && last->offset + last->length == offset &&
        last->length + length <= PART_BYTES) {
        last->length += length;
        return 0;
    }
    if (ARRAY_GROW(copy->parts, copy->count) < 0)
        return -ENOMEM;
    copy->parts[copy->count++] =
        (struct file_part){.file = file, .offset = offset, .length = length};
    return 0;
}

/* Only whole chunks can be checked, so a part that began within one would fetch it twice. */
static int divide_file(struct file_copy *copy, const struct manifest_file *file)
{
    const struct chunk_table *table = copy->original->blobs->table;
    const struct chunked_file *chunked = table ? chunk_table_find(table, file->path) : NULL;
    int r = 0;

    for (size_t i = 0; r == 0 && chunked && i < chunked->count; i++) {
        if (chunked->chunks[i].form != CHUNK_ZERO)
            r = add_range(copy, file, chunked->chunks[i].start, chunked->chunks[i].length);
    }
    for (uint64_t offset = 0; r == 0 && !chunked && offset < file->bytes; offset += PART_BYTES)
        r = add_range(copy, file, offset, (uint32_t)MIN(file->bytes - offset, PART_BYTES));
    return r;
}

static int list_parts(struct file_copy *copy, struct error *error)
{
    const struct manifest *manifest = copy->original->manifest;
    CLEANUP(free_ptr) char *record = NULL;
    int r = 0;

    for (size_t i = 0; r == 0 && i < manifest->file_count; i++)
        r = divide_file(copy, &manifest->files[i]);
    record = calloc(copy->count + 1, 1);
    if (r < 0 || !record)
        return error_set(error, "out-of-memory", ENOMEM, "The snapshot is too large to copy");
    if (pread(copy->partial->record, record, copy->count, 0) < 0)
        return error_set(error, "snapshot-read", errno, "Can't read what has arrived");
    for (size_t i = 0; i < copy->count; i++) {
        copy->parts[i].arrived = record[i] != 0;
        copy->total += record[i] ? 0 : copy->parts[i].length;
    }
    return 0;
}

/* What is never written stays a hole. The list of directories is sorted, so parents come first. */
static int create_entries(const struct manifest *manifest, int directory, struct error *error)
{
    for (size_t i = 0; i < manifest->directory_count; i++) {
        if (mkdirat(directory, manifest->directories[i], 0700) < 0 && errno != EEXIST)
            return report_unwritable(manifest->directories[i], errno, error);
    }
    for (size_t i = 0; i < manifest->file_count; i++) {
        const struct manifest_file *file = &manifest->files[i];
        CLEANUP(close_fd)
        int fd = file_open_beneath(directory, file->path, O_WRONLY | O_CREAT, 0600);

        if (fd < 0 || ftruncate(fd, (off_t)file->bytes) < 0)
            return report_unwritable(file->path, fd < 0 ? fd : errno, error);
    }
    return 0;
}

static int write_without_zeros(int fd, const struct blob_io *io)
{
    int r = 0;

    for (size_t done = 0, run; r == 0 && done < io->length; done += run) {
        const char *data = (const char *)io->buffer + done;
        bool zero;

        run = copy_first_run(data, io->length - done, &zero);
        r = zero ? 0 : file_write_at(fd, data, run, io->offset + done);
    }
    /* The disk works meanwhile, so that fsync(2) has little to wait for. */
    (void)sync_file_range(fd, (off_t)io->offset, (off_t)io->length, SYNC_FILE_RANGE_WRITE);
    return r;
}

static int store_part(struct file_copy *copy, const struct part_read *read, struct error *error)
{
    const char *path = read->part->file->path;
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (read->io.result < 0)
        return blobs_report(copy->original->blobs, path, read->io.result, error);
    if (read->io.done != read->io.length)
        return error_set(error, "snapshot-damaged", EBADMSG, "'%s' is too short", path);
    fd = file_open_beneath(copy->partial->files, path, O_WRONLY, 0);
    r = fd < 0 ? fd : write_without_zeros(fd, &read->io);
    if (r == 0)
        r = file_write_at(copy->partial->record, "+", 1, (uint64_t)(read->part - copy->parts));
    if (r < 0)
        return report_unwritable(path, r, error);
    atomic_fetch_add(&copy->written, read->io.length);
    return 0;
}

/* Returns NULL if all are taken. */
static const struct file_part *take_part(struct file_copy *copy)
{
    size_t next;
    uint64_t due, now;

    do
        next = atomic_fetch_add(&copy->next, 1);
    while (next < copy->count && copy->parts[next].arrived);
    if (next >= copy->count)
        return NULL;
    if (copy->rate == 0)
        return &copy->parts[next];
    due = atomic_fetch_add(&copy->started, copy->parts[next].length);
    due = copy->begun + (uint64_t)((double)due * 1e6 / (double)copy->rate);
    now = clock_now_usec();
    if (due > now)
        clock_sleep_msec((unsigned)((due - now) / 1000));
    return &copy->parts[next];
}

/* The reads of one thread. A free one has no part. */
struct part_reader {
    struct blob_queue *queue;
    struct part_read *reads;
    unsigned depth, pending;
};

static void release_read(struct part_read *read)
{
    blob_close(STEAL_PTR(read->io.blob));
    read->part = NULL;
}

/* Returns the read if it is complete already. */
static struct part_read *start_read(struct part_reader *reader, const struct file_part *part)
{
    struct blobs *blobs = reader->queue->blobs;
    struct part_read *read = reader->reads;
    int r;

    while (read->part)
        read++;
    *read =
        (struct part_read){.io = {.offset = part->offset,
                                  .length = part->length,
                                  .buffer = read->io.buffer ? read->io.buffer : malloc(PART_BYTES)},
                           .part = part};
    r = read->io.buffer ? blob_open(blobs, part->file->path, &read->io.blob) : -ENOMEM;
    if (r == 0)
        r = blobs->ops->read(reader->queue, &read->io);
    if (r == BLOB_PENDING) {
        reader->pending++;
        return NULL;
    }
    read->io.result = r;
    return read;
}

/* Returns NULL if none has become complete for a while. */
static struct part_read *await_read(struct part_reader *reader)
{
    struct blob_io *io;

    if (reader->queue->blobs->ops->complete(reader->queue, true, &io) < 0)
        return NULL;
    reader->pending--;
    return (struct part_read *)io;
}

static void part_reader_done(struct part_reader *reader)
{
    if (reader->pending > 0 && reader->queue->blobs->ops->cancel)
        reader->queue->blobs->ops->cancel(reader->queue);
    while (reader->pending > 0)
        (void)await_read(reader);
    for (unsigned i = 0; i < reader->depth; i++) {
        release_read(&reader->reads[i]);
        free(reader->reads[i].io.buffer);
    }
    if (reader->queue)
        reader->queue->blobs->ops->queue_free(reader->queue);
    free(reader->reads);
}

static int copy_parts(void *context, unsigned index, const atomic_bool *stop, struct error *error)
{
    struct file_copy *copy = context;
    struct blobs *blobs = copy->original->blobs;
    CLEANUP(part_reader_done)
    struct part_reader reader = {.reads = allocate(copy->depth * sizeof *reader.reads),
                                 .depth = copy->depth};
    int r = blobs->ops->queue_new(blobs, BLOB_CACHED, copy->depth, &reader.queue);

    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't read the files of the snapshot");
    while (r == 0 && !atomic_load(stop)) {
        const struct file_part *part = reader.pending < reader.depth ? take_part(copy) : NULL;
        struct part_read *read;

        if (!part && reader.pending == 0)
            break;
        read = part ? start_read(&reader, part) : await_read(&reader);
        if (!read)
            continue;
        r = store_part(copy, read, error);
        release_read(read);
        if (index == 0)
            progress_update(copy->progress, atomic_load(&copy->written), copy->total);
    }
    return r;
}

static int sync_entries(void *context, unsigned index, const atomic_bool *stop, struct error *error)
{
    struct file_copy *copy = context;
    const struct manifest *manifest = copy->original->manifest;
    const size_t files = manifest->file_count, count = files + manifest->directory_count;
    size_t next;

    (void)index;
    while (!atomic_load(stop) && (next = atomic_fetch_add(&copy->next, 1)) < count) {
        const char *path =
            next < files ? manifest->files[next].path : manifest->directories[next - files];
        CLEANUP(close_fd) int fd = file_open_beneath(copy->partial->files, path, O_RDONLY, 0);

        if (fd < 0 || fsync(fd) < 0)
            return report_unwritable(path, fd < 0 ? fd : errno, error);
    }
    return 0;
}

static int copy_files_in_leaf(void *context, const struct progress *progress, struct error *error)
{
    enum { SYNC_THREADS = 8 };
    struct file_copy *copy = context;
    const unsigned threads = copy_threads(0);
    int r = create_entries(copy->original->manifest, copy->partial->files, error);

    copy->progress = progress;
    copy->depth = copy->original->blobs->remote ? REMOTE_READS / threads + 1 : 1;
    copy->begun = clock_now_usec();
    if (r == 0)
        r = parallel_run(threads, copy_parts, copy, error);
    atomic_store(&copy->next, 0);
    return r < 0 ? r : parallel_run(SYNC_THREADS, sync_entries, copy, error);
}

int original_write_files(const struct store_copy *copy, const struct original *original,
                         const struct partial_copy *partial, struct error *error)
{
    /* An object store limits the rate itself. */
    struct file_copy files = {
        .original = original, .partial = partial, .rate = original->blobs->remote ? 0 : copy->rate};
    int r = list_parts(&files, error);

    if (r == 0)
        r = helper_run(copy_files_in_leaf, &files, copy->progress, error);
    if (r == 0)
        progress_update(copy->progress, files.total, files.total);
    free(files.parts);
    return r;
}
