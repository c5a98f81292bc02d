/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/shard-writer.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "data/format/extents.h"

enum { MEASURED_BYTES = 8 << 20 };

int shard_writer_init(struct shard_writer *writer, int fd, unsigned threads)
{
    struct stat st;

    if (fstat(fd, &st) < 0)
        return -errno;
    *writer = (struct shard_writer){.fd = fd,
                                    .offset = ((uint64_t)st.st_size + EXTENT_ALIGNMENT - 1) /
                                              EXTENT_ALIGNMENT * EXTENT_ALIGNMENT};
    shard_window_init(&writer->window, fd, threads);
    return 0;
}

void *shard_writer_buffer(struct shard_writer *writer, size_t size)
{
    return shard_window_at(&writer->window, writer->offset, size);
}

static int write_blocks(struct shard_writer *writer, const char *data, size_t length)
{
    char *memory = shard_writer_buffer(writer, length);
    int r = memory ? 0 : file_write_at(writer->fd, data, length, writer->offset);

    /* The data is in the window already if it was read to the result of shard_writer_buffer().
     * Zeros before it were left out, so it may have to move. */
    if (memory && memory != data)
        memmove(memory, data, length);
    if (r < 0)
        return r;
    writer->offset += length;
    return 0;
}

int shard_writer_append(struct shard_writer *writer, const void *data, size_t length)
{
    uint64_t begin = clock_now_usec();
    int r = write_blocks(writer, data, length);

    if (r < 0 || !writer->measures)
        return r;
    /* A write only reaches the page cache, so the measurement ends with a wait for the storage. All
     * threads do this at about the same time, and each finds its share of the speed. */
    writer->measured_bytes += length;
    writer->measures = writer->measured_bytes < MEASURED_BYTES;
    if (!writer->measures && fdatasync(writer->fd) < 0)
        return -errno;
    writer->measured_usec += clock_now_usec() - begin;
    if (!writer->measures)
        writer->speed = (double)writer->measured_bytes * 1e6 / (double)(writer->measured_usec + 1);
    return 0;
}

void shard_writer_done(struct shard_writer *writer)
{
    shard_window_done(&writer->window, writer->offset);
}
