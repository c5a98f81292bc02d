/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/cache/cache.h"
#include "data/copy/engine.h"
#include "data/copy/helper.h"
#include "data/format/manifest.h"

enum {
    BLOCK_BYTES = 2 << 20,
    BLOCKS_MAXIMUM = 1 << 20,
    SHARD_BLOCKS = 1 << 16, /* the most that one shard has at a time */
    /* The kernel gives the pages of one mapping to one thread at a time. */
    MAPPINGS = 16,
    WAIT_MSEC_FIRST = 2,
    WAIT_MSEC_LAST = 16,       /* a writer that has waited for long has a slow packer */
    STORE_TRIAL_USEC = 250000, /* of waiting, before the disk is compared with the store */
    DISK_ADVANTAGE = 2,        /* it has to write the bytes and read them again */
    PUNCH_BYTES = 16 << 20,
    MASK_BITS = 64,
    CACHE_LINE_BYTES = 64,
};

#define IN_FILE UINT32_MAX /* instead of the number of a block */

struct streamed_shard {
    _Alignas(CACHE_LINE_BYTES) atomic_uint_least64_t length;
    atomic_uint_least64_t taken, released;
    /* For its writer: when it had to wait first, what was taken then, and what the disk has done.
     */
    uint64_t waited_usec, taken_then;
    uint64_t disk_usec, disk_bytes;
    uint64_t punched; /* the file has no data before this offset */
};

/* Only the parts that are used take memory. */
struct stream_state {
    atomic_uint_least64_t waits;
    atomic_uint_least64_t memory;                           /* see struct stream_limits */
    atomic_uint_least32_t touched;                          /* blocks from here on have no pages */
    atomic_uint_least64_t free[BLOCKS_MAXIMUM / MASK_BITS]; /* a bit for each of the others */
    struct streamed_shard shards[MANIFEST_SHARDS_MAXIMUM];
    uint32_t blocks[MANIFEST_SHARDS_MAXIMUM][SHARD_BLOCKS]; /* by their position; it wraps */
};

struct shard_stream {
    struct stream_state *state;
    struct stream_limits limits;
    char *mappings[MAPPINGS];
    size_t mapping_bytes;
    int packer;
};

static void unmap_blocks(struct shard_stream *stream)
{
    for (size_t i = 0; i < MAPPINGS && stream->mappings[i]; i++) {
        /* Children that outlive the stream must not keep its pages. */
        (void)madvise(stream->mappings[i], stream->mapping_bytes, MADV_REMOVE);
        (void)munmap(stream->mappings[i], stream->mapping_bytes);
        stream->mappings[i] = NULL;
    }
}

static bool map_blocks(struct shard_stream *stream)
{
    for (size_t i = 0; i < MAPPINGS; i++) {
        char *memory = mmap(NULL, stream->mapping_bytes, PROT_READ | PROT_WRITE,
                            MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

        if (memory == MAP_FAILED) {
            unmap_blocks(stream);
            return false;
        }
        (void)madvise(memory, stream->mapping_bytes, MADV_DONTDUMP);
        (void)madvise(memory, stream->mapping_bytes, MADV_HUGEPAGE);
        stream->mappings[i] = memory;
    }
    return true;
}

/* There are addresses for half of the machine's memory, unless the process may not have so many. */
struct shard_stream *shard_stream_new(const struct stream_limits *limits)
{
    const uint64_t machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    struct shard_stream *stream = allocate(sizeof *stream);

    *stream = (struct shard_stream){
        .state = helper_memory(sizeof *stream->state), .limits = *limits, .packer = -1};
    for (size_t blocks = MIN(machine / 2 / BLOCK_BYTES, BLOCKS_MAXIMUM) / MAPPINGS;
         stream->state && blocks > 0; blocks /= 8) {
        stream->mapping_bytes = blocks * BLOCK_BYTES;
        if (map_blocks(stream)) {
            stream->state->memory = limits->memory;
            return stream;
        }
    }
    shard_stream_free(stream);
    return NULL;
}

void shard_stream_watch(struct shard_stream *stream, int packer)
{
    stream->packer = packer;
}

void shard_stream_free(struct shard_stream *stream)
{
    if (!stream)
        return;
    unmap_blocks(stream);
    helper_memory_free(stream->state, sizeof *stream->state);
    free(stream);
}

/* --- blocks --- */

static char *locate_block(const struct shard_stream *stream, uint32_t block)
{
    return stream->mappings[block % MAPPINGS] + (size_t)(block / MAPPINGS) * BLOCK_BYTES;
}

static uint32_t *block_entry(const struct shard_stream *stream, unsigned shard, uint64_t offset)
{
    return &stream->state->blocks[shard][offset / BLOCK_BYTES % SHARD_BLOCKS];
}

static bool take_free_block(struct stream_state *state, uint32_t *ret_block)
{
    const uint32_t count = howmany(state->touched, MASK_BITS);

    for (uint32_t i = 0; i < count; i++) {
        uint_least64_t bits = state->free[i];

        while (bits) {
            if (atomic_compare_exchange_weak(&state->free[i], &bits, bits & (bits - 1))) {
                *ret_block = i * MASK_BITS + (uint32_t)__builtin_ctzll(bits);
                return true;
            }
        }
    }
    return false;
}

/* Takes a block that has no pages yet, if all together then have at most `bytes`. */
static bool take_new_block(const struct shard_stream *stream, uint64_t bytes, uint32_t *ret_block)
{
    const uint64_t most = MIN(bytes, stream->mapping_bytes * MAPPINGS) / BLOCK_BYTES;
    uint_least32_t block = stream->state->touched;

    do {
        if (block >= most)
            return false;
    } while (!atomic_compare_exchange_weak(&stream->state->touched, &block, block + 1));
    /* One call is faster than a fault for each page. */
    (void)madvise(locate_block(stream, block), BLOCK_BYTES, MADV_POPULATE_WRITE);
    *ret_block = block;
    return true;
}

/* --- writing --- */

/* Each writer compares its own shares of the two speeds. The disk gets one block as a trial. */
static bool disk_pays(struct streamed_shard *shard, int fd)
{
    const uint64_t waited = clock_now_usec() - shard->waited_usec;
    struct statfs fs;
    uint64_t reserve;

    if (waited < STORE_TRIAL_USEC ||
        (double)shard->disk_bytes * (double)waited <
            DISK_ADVANTAGE * (double)(shard->taken - shard->taken_then) * (double)shard->disk_usec)
        return false;
    if (fstatfs(fd, &fs) < 0 || fs.f_type == TMPFS_MAGIC)
        return false;
    /* A quarter more, because the other files of the snapshot are still to come. */
    reserve = cache_reserve(fs.f_blocks * (uint64_t)fs.f_frsize);
    return fs.f_bavail * (uint64_t)fs.f_frsize > reserve + reserve / 4;
}

/* Returns false if the writer has to wait. It never waits for a packer that needs more of the shard
 * to go on. */
static bool choose_block(const struct shard_stream *stream, struct streamed_shard *shard, int fd,
                         uint32_t *ret_block)
{
    const bool is_needed = shard->length - shard->taken < stream->limits.lead;
    struct stream_state *state = stream->state;

    if (shard->length - shard->released >= (uint64_t)(SHARD_BLOCKS - 1) * BLOCK_BYTES)
        return false;
    if (take_free_block(state, ret_block) ||
        take_new_block(stream, is_needed ? stream->limits.maximum : state->memory, ret_block))
        return true;
    *ret_block = IN_FILE;
    if (is_needed)
        return true;
    if (shard->waited_usec == 0) {
        shard->waited_usec = clock_now_usec();
        shard->taken_then = shard->taken;
    }
    return stream->limits.spills && disk_pays(shard, fd);
}

static int await_block(const struct shard_stream *stream, unsigned number, int fd,
                       struct error *error)
{
    struct streamed_shard *shard = &stream->state->shards[number];
    uint32_t block = IN_FILE;

    for (int msec = 0;; msec = MIN(MAX(msec + 1, WAIT_MSEC_FIRST), WAIT_MSEC_LAST)) {
        if (poll(&(struct pollfd){.fd = stream->packer, .events = POLLIN}, 1, msec) > 0)
            return error_set(error, "helper-died", ECHILD, "The packer has ended");
        if (choose_block(stream, shard, fd, &block))
            break;
        stream->state->waits++;
    }
    *block_entry(stream, number, shard->length) = block;
    return 0;
}

/* Without this, a file would in the end have all that has passed through it. */
static void punch_released_bytes(struct streamed_shard *shard, int fd)
{
    const uint64_t released = shard->released;

    if (released < shard->punched + PUNCH_BYTES)
        return;
    (void)fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)shard->punched,
                    (off_t)(released - shard->punched));
    shard->punched = released;
}

/* A full block is written to the disk at once. Only that shows its speed, and the page cache would
 * take memory that is not free. */
static int append_to_file(struct streamed_shard *shard, int fd, const void *data, size_t length)
{
    const uint64_t begun = clock_now_usec(), end = shard->length + length;
    int r = file_write_at(fd, data, length, shard->length);

    if (r == 0 && end % BLOCK_BYTES == 0)
        (void)sync_file_range(fd, (off_t)(end - BLOCK_BYTES), BLOCK_BYTES,
                              SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    shard->disk_usec += clock_now_usec() - begun;
    shard->disk_bytes += length;
    punch_released_bytes(shard, fd);
    return r;
}

int shard_stream_append(struct shard_stream *stream, unsigned number, int fd, const void *data,
                        size_t length, struct error *error)
{
    struct streamed_shard *shard = &stream->state->shards[number];

    for (size_t done = 0, part; done < length; done += part) {
        const size_t used = shard->length % BLOCK_BYTES;
        int r = used == 0 ? await_block(stream, number, fd, error) : 0;
        uint32_t block;

        if (r < 0)
            return r;
        block = *block_entry(stream, number, shard->length);
        part = MIN(length - done, BLOCK_BYTES - used);
        if (block == IN_FILE)
            r = append_to_file(shard, fd, (const char *)data + done, part);
        else
            memcpy(locate_block(stream, block) + used, (const char *)data + done, part);
        if (r < 0)
            return error_set(error, copy_write_code(r, "snapshot-write"), r,
                             "Can't write bulk data");
        shard->length += part;
    }
    return 0;
}

uint64_t shard_stream_length(const struct shard_stream *stream, unsigned shard)
{
    return stream->state->shards[shard].length;
}

uint64_t shard_stream_bytes(const struct shard_stream *stream)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < MANIFEST_SHARDS_MAXIMUM; i++)
        bytes += shard_stream_length(stream, i);
    return bytes;
}

const atomic_uint_least64_t *shard_stream_waits(const struct shard_stream *stream)
{
    return &stream->state->waits;
}

/* --- reading --- */

const void *shard_stream_view(const struct shard_stream *stream, unsigned shard, uint64_t offset,
                              size_t length)
{
    const uint32_t block = *block_entry(stream, shard, offset);

    return block == IN_FILE || offset % BLOCK_BYTES + length > BLOCK_BYTES
               ? NULL
               : locate_block(stream, block) + offset % BLOCK_BYTES;
}

bool shard_stream_is_in_memory(const struct shard_stream *stream, unsigned number, uint64_t from,
                               uint64_t to)
{
    const struct streamed_shard *shard = &stream->state->shards[number];

    if (from < shard->released || to > shard->length)
        return false;
    for (from -= from % BLOCK_BYTES; from < to; from += BLOCK_BYTES) {
        if (*block_entry(stream, number, from) == IN_FILE)
            return false;
    }
    return true;
}

int shard_stream_read(const struct shard_stream *stream, unsigned number, int fd, void *data,
                      size_t length, uint64_t offset)
{
    const struct streamed_shard *shard = &stream->state->shards[number];
    int r = offset < shard->released || offset + length > shard->length ? -ENODATA : 0;

    for (size_t done = 0, part; r == 0 && done < length; done += part) {
        const void *memory;

        part = MIN(length - done, BLOCK_BYTES - (offset + done) % BLOCK_BYTES);
        memory = shard_stream_view(stream, number, offset + done, part);
        if (memory)
            memcpy((char *)data + done, memory, part);
        else
            r = file_read_at(fd, (char *)data + done, part, offset + done);
    }
    return r;
}

void shard_stream_take(struct shard_stream *stream, unsigned shard, uint64_t offset)
{
    stream->state->shards[shard].taken = offset;
}

void shard_stream_release(struct shard_stream *stream, unsigned number, uint64_t offset)
{
    struct streamed_shard *shard = &stream->state->shards[number];

    while (shard->released + BLOCK_BYTES <= offset) {
        const uint32_t block = *block_entry(stream, number, shard->released);

        shard->released += BLOCK_BYTES;
        if (block != IN_FILE)
            stream->state->free[block / MASK_BITS] |= UINT64_C(1) << block % MASK_BITS;
    }
}

void shard_stream_trim(struct shard_stream *stream)
{
    for (uint32_t block; take_free_block(stream->state, &block);)
        (void)madvise(locate_block(stream, block), BLOCK_BYTES, MADV_REMOVE);
}

void shard_stream_limit_growth(struct shard_stream *stream, uint64_t more)
{
    stream->state->memory =
        MIN((uint64_t)stream->state->touched * BLOCK_BYTES + more, stream->limits.memory);
}
