/* SPDX-License-Identifier: Apache-2.0 */
#include "bulk/direct-reader.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/clock.h"
#include "basic/text.h"

enum {
    DIRECT_MINIMUM = 256 << 10, /* for less, the readahead of the kernel is faster */
    SLOW_BYTES_PER_USEC = 500,  /* a single processor fills the page cache at this speed */
    TRIAL_USEC = 200000,        /* the speed is not judged earlier */
};

struct direct_reader {
    atomic_uint_least64_t begun_usec, bytes; /* of all reads, direct or not */
    atomic_bool slow;
    size_t count;
    int shards[]; /* opened with O_DIRECT; -1: always read through the cache */
};

/* Others may replace the file in the store, so it is opened by its descriptor. */
static int reopen_direct(int fd)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", fd);
    struct statfs fs;

    if (fd < 0 || fstatfs(fd, &fs) < 0 ||
        (fs.f_type != EXT4_SUPER_MAGIC && fs.f_type != XFS_SUPER_MAGIC))
        return -1;
    return open(link, O_RDONLY | O_DIRECT | O_NONBLOCK | O_CLOEXEC);
}

struct direct_reader *direct_reader_new(const int *shards, size_t count)
{
    struct direct_reader *reader = allocate(sizeof *reader + count * sizeof *shards);

    for (; reader->count < count; reader->count++)
        reader->shards[reader->count] = reopen_direct(shards[reader->count]);
    return reader;
}

/* A read with RWF_NOWAIT would show the same as mincore(2), but start a readahead. */
bool page_is_cached(int fd, uint64_t offset)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    void *map = mmap(NULL, page, PROT_NONE, MAP_SHARED, fd, (off_t)(offset / page * page));
    unsigned char cached = 1;

    if (map == MAP_FAILED)
        return true;
    (void)mincore(map, page, &cached);
    (void)munmap(map, page);
    return cached & 1;
}

bool direct_reader_applies(const struct direct_reader *reader, size_t shard, uint64_t offset)
{
    return reader->shards[shard] >= 0 && !page_is_cached(reader->shards[shard], offset);
}

/* Counts a read. Once the disk was too slow, the answer stays false. */
static bool disk_keeps_up(struct direct_reader *reader, size_t length)
{
    uint_least64_t now = clock_now_usec(), begun = 0;
    uint64_t bytes = atomic_fetch_add(&reader->bytes, length);

    /* Threads share the reader. The first read sets the start time, and all others get it in
     * `begun`. */
    if (!atomic_compare_exchange_strong(&reader->begun_usec, &begun, now) &&
        now > begun + TRIAL_USEC + bytes / SLOW_BYTES_PER_USEC)
        atomic_store(&reader->slow, true);
    return !atomic_load(&reader->slow);
}

int direct_reader_choose(struct direct_reader *reader, size_t shard, uint64_t offset, size_t length)
{
    bool direct = disk_keeps_up(reader, length) && length >= DIRECT_MINIMUM &&
                  direct_reader_applies(reader, shard, offset + length / 2);

    return direct ? reader->shards[shard] : -1;
}

void direct_reader_free(struct direct_reader *reader)
{
    for (size_t i = 0; reader && i < reader->count; i++)
        close_fd(&reader->shards[i]);
    free(reader);
}
