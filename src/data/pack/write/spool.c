/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/copy/sha256.h"

enum {
    FILES_OF_THREAD = 16,
    FILES_MINIMUM = 40, /* a store is slow on each connection */
    POPULATED_STEP = 256 << 10,
};

struct spool spool_for_threads(unsigned threads, uint64_t memory)
{
    const unsigned batched = sha256_lanes() / 2; /* wait to be named, on average */

    return (struct spool){
        .wanted = MIN(MAX(threads * FILES_OF_THREAD, FILES_MINIMUM) + batched, SPOOL_FILES_MAXIMUM),
        .memory = memory,
        .largest = 1};
}

unsigned spool_capacity(const struct spool *spool)
{
    return (unsigned)MIN(spool->wanted, MAX(spool->memory / spool->largest, SPOOL_FILES_SCARCE));
}

static void free_spool_file(struct spool_file *file)
{
    (void)munmap(file->memory, file->size);
    close_fd(&file->fd);
    free(file);
}

/* Packs grow in small steps, so its size is a power of two. Only what is written takes memory. */
static int create_spool_file(uint64_t bytes, struct spool_file **ret_file)
{
    CLEANUP(close_fd) int fd = memfd_create("stasis-pack", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    size_t size = POPULATED_STEP;
    char *memory;

    while (size < bytes)
        size *= 2;
    if (fd < 0 || ftruncate(fd, (off_t)size) < 0)
        return -errno;
    memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED)
        return -errno;
    if (fcntl(fd, F_ADD_SEALS, F_SEAL_FUTURE_WRITE | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) <
        0) {
        const int r = -errno;

        (void)munmap(memory, size);
        return r;
    }
    (void)madvise(memory, size, MADV_DONTDUMP);
    *ret_file = allocate(sizeof **ret_file);
    **ret_file = (struct spool_file){.fd = steal_fd(&fd), .memory = memory, .size = size};
    return 0;
}

int spool_take(struct spool *spool, uint64_t bytes, struct spool_file **ret_file,
               struct error *error)
{
    int r;

    spool->largest = MAX(spool->largest, bytes);
    for (; spool->unused_count > 0; spool->count--) {
        struct spool_file *file = spool->unused[--spool->unused_count];

        if (spool->count <= spool_capacity(spool) && file->size >= bytes) {
            *ret_file = file;
            return 1;
        }
        free_spool_file(file);
    }
    if (spool->count >= spool_capacity(spool))
        return 0;
    r = create_spool_file(bytes, ret_file);
    if (r < 0)
        return error_set(error, "system", r, "Can't create a file for a pack");
    spool->count++;
    return 1;
}

void spool_return(struct spool *spool, struct spool_file *file)
{
    if (file)
        spool->unused[spool->unused_count++] = file;
}

void spool_done(struct spool *spool)
{
    while (spool->unused_count > 0)
        free_spool_file(spool->unused[--spool->unused_count]);
}

int spool_file_write(struct spool_file *file, const void *data, size_t length, size_t offset)
{
    const size_t end = roundup(offset + length, POPULATED_STEP);

    if (end > file->size)
        return -EFBIG;
    /* This is faster than a fault for each page, and reports a failure. Linux 5.14 has added it. */
    if (end > file->populated) {
        if (madvise(file->memory + file->populated, end - file->populated, MADV_POPULATE_WRITE) <
                0 &&
            errno != EINVAL)
            return -ENOMEM;
        file->populated = end;
    }
    memcpy(file->memory + offset, data, length);
    return 0;
}
