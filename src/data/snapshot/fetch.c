/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/fetch.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"

enum { PARTS_IN_FLIGHT = 128, PART_BYTES = 2 << 20 };

struct fetch_part {
    struct blob_io io;
    const struct manifest_file *file;
};

struct fetch {
    struct blob_queue *queue;
    const struct manifest *manifest;
    int to;
    size_t file; /* this and `offset`: where the next part begins */
    uint64_t offset;
    unsigned pending;
};

static void fetch_part_free(struct fetch_part *part)
{
    blob_close(part->io.blob);
    free(part->io.buffer);
    free(part);
}

DEFINE_CLEANUP(free_part, struct fetch_part *, fetch_part_free)

static void skip_to_next_file(struct fetch *fetch)
{
    fetch->file++;
    fetch->offset = 0;
}

static int save_part(struct fetch *fetch, const struct fetch_part *part, struct error *error)
{
    const struct blob_io *io = &part->io;
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (io->result < 0 && io->result != -ENOENT)
        return error_set(error, "snapshot-read", io->result, "Can't read '%s'", part->file->path);
    /* The size in the manifest is not trusted. */
    if (io->done < io->length && part->file == &fetch->manifest->files[fetch->file])
        skip_to_next_file(fetch);
    if (io->result == -ENOENT)
        return 0;
    fd = file_open_beneath(fetch->to, part->file->path, O_WRONLY | O_CREAT, 0600);
    if (fd < 0)
        r = fd;
    else
        r = lseek(fd, (off_t)io->offset, SEEK_SET) < 0 ? -errno
                                                       : file_write_all(fd, io->buffer, io->done);
    return r < 0 ? error_set(error, snapshot_write_code(r), r, "Can't copy '%s'", part->file->path)
                 : 0;
}

static int start_part(struct fetch *fetch, struct error *error)
{
    const struct manifest_file *file = &fetch->manifest->files[fetch->file];
    struct blobs *blobs = fetch->queue->blobs;
    uint64_t left = file->bytes - fetch->offset;
    size_t length = left < PART_BYTES ? (size_t)left : PART_BYTES;
    CLEANUP(free_part) struct fetch_part *part = allocate(sizeof *part);
    int r;

    part->file = file;
    part->io =
        (struct blob_io){.offset = fetch->offset, .length = length, .buffer = malloc(length + 1)};
    if (!part->io.buffer)
        return error_set(error, "out-of-memory", ENOMEM, "Can't copy '%s'", file->path);
    fetch->offset += length;
    if (length == left)
        skip_to_next_file(fetch);
    r = blob_open(blobs, file->path, &part->io.blob);
    if (r == 0)
        r = blobs->ops->read(fetch->queue, &part->io);
    if (r != BLOB_PENDING) {
        part->io.result = r;
        return save_part(fetch, part, error);
    }
    fetch->pending++;
    part = NULL; /* await_part() gets it back */
    return 0;
}

/* Returns a part that has arrived, or NULL after a signal. */
static struct fetch_part *await_part(struct fetch *fetch)
{
    struct blob_io *io;

    if (fetch->queue->blobs->ops->complete(fetch->queue, true, &io) < 0)
        return NULL;
    fetch->pending--;
    return (struct fetch_part *)io;
}

static int fetch_parts(struct fetch *fetch, struct error *error)
{
    size_t count = fetch->manifest->file_count;
    int r = 0;

    while (r == 0 && (fetch->file < count || fetch->pending > 0)) {
        CLEANUP(free_part) struct fetch_part *part = NULL;

        if (fetch->file == count || fetch->pending == PARTS_IN_FLIGHT)
            part = await_part(fetch);
        else if (fetch->manifest->files[fetch->file].shard)
            skip_to_next_file(fetch);
        else
            r = start_part(fetch, error);
        if (part)
            r = save_part(fetch, part, error);
        if (r == 0)
            r = interrupt_check(error);
    }
    return r;
}

int snapshot_fetch(struct blobs *blobs, const struct manifest *manifest, int to,
                   struct error *error)
{
    struct fetch fetch = {.manifest = manifest, .to = to};
    int r;

    /* The list is sorted, so parents come first. */
    for (size_t i = 0; i < manifest->directory_count; i++) {
        if (mkdirat(to, manifest->directories[i], 0700) < 0)
            return error_set(error, snapshot_write_code(errno), errno, "Can't copy '%s'",
                             manifest->directories[i]);
    }
    r = blobs->ops->queue_new(blobs, BLOB_CACHED, PARTS_IN_FLIGHT, &fetch.queue);
    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't read the files of the snapshot");
    r = fetch_parts(&fetch, error);
    if (fetch.pending > 0 && blobs->ops->cancel)
        blobs->ops->cancel(fetch.queue);
    while (fetch.pending > 0) {
        struct fetch_part *part = await_part(&fetch);

        free_part(&part);
    }
    blobs->ops->queue_free(fetch.queue);
    return r;
}
