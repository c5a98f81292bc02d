/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/shard-window.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#define WINDOW_MAXIMUM ((uint64_t)16 << 20)
#define SPACE_LEFT ((uint64_t)1 << 30) /* for the windows of all threads */

void shard_window_init(struct shard_window *window, int fd, unsigned threads)
{
    struct statfs fs;

    *window = (struct shard_window){.fd = fd, .next_size = HUGE_PAGE};
    window->unavailable =
        threads > COLLAPSE_THREADS_MAXIMUM || fstatfs(fd, &fs) < 0 || fs.f_type != TMPFS_MAGIC;
}

/* A tmpfs without a limit reports no blocks at all. */
static bool has_space(int fd)
{
    struct statfs fs;

    return fstatfs(fd, &fs) == 0 &&
           (fs.f_blocks == 0 || fs.f_bavail >= SPACE_LEFT / (uint64_t)fs.f_bsize);
}

/* The address has to be as aligned as the offset in the file, or the kernel can't map huge pages.
 * Therefore the windows are mapped one after the other within an area that is larger. */
static char *reserve_addresses(struct shard_window *window)
{
    char *area;

    if (!window->reserved) {
        area = mmap(NULL, WINDOW_MAXIMUM + HUGE_PAGE, PROT_NONE,
                    MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if (area == MAP_FAILED)
            return NULL;
        window->reserved = area;
        window->memory = area + (HUGE_PAGE - (uintptr_t)area % HUGE_PAGE) % HUGE_PAGE;
    }
    return window->memory;
}

static uint64_t allocated_bytes(int fd)
{
    struct stat st;

    return fstat(fd, &st) < 0 ? 0 : (uint64_t)st.st_blocks * 512;
}

/* The first page of each huge one is allocated with fallocate(2) because that reports a full file
 * system, where a write to the mapping would end the process. */
static bool allocate_pages(struct shard_window *window, uint64_t offset, uint64_t size)
{
    for (uint64_t at = offset; at < offset + size; at += HUGE_PAGE) {
        if (fallocate(window->fd, 0, (off_t)at, 1) < 0)
            return false;
    }
    return ftruncate(window->fd, (off_t)(offset + size)) == 0 &&
           mmap(window->memory, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, window->fd,
                (off_t)offset) != MAP_FAILED &&
           /* A tmpfs that is mounted with huge=always has allocated whole huge pages. */
           (allocated_bytes(window->fd) >= offset + size ||
            collapse_pages(&window->pace, -1, window->memory, size) == 0);
}

/* The first windows are small, so that a small process does not get much more than it needs. */
static bool move_window(struct shard_window *window, uint64_t offset, size_t size)
{
    uint64_t start = offset / HUGE_PAGE * HUGE_PAGE;

    if (!collapse_is_worthwhile(&window->pace, size))
        return false;
    while (window->next_size < WINDOW_MAXIMUM && start + window->next_size < offset + size)
        window->next_size *= 2;
    window->size = 0;
    window->unavailable = start + window->next_size < offset + size || !has_space(window->fd) ||
                          !reserve_addresses(window) ||
                          !allocate_pages(window, start, window->next_size);
    if (window->unavailable) {
        shard_window_done(window, offset);
        return false;
    }
    window->offset = start;
    window->size = window->next_size;
    if (window->pace.skip > 0)
        window->next_size = HUGE_PAGE;
    else if (window->next_size < WINDOW_MAXIMUM)
        window->next_size *= 2;
    return true;
}

void *shard_window_at(struct shard_window *window, uint64_t offset, size_t size)
{
    bool inside = offset >= window->offset && offset + size <= window->offset + window->size;

    if (window->unavailable || (!inside && !move_window(window, offset, size)))
        return NULL;
    return window->memory + (offset - window->offset);
}

void shard_window_done(struct shard_window *window, uint64_t end)
{
    if (!window->reserved)
        return;
    /* The kernel can't divide the last huge page while it is mapped. */
    (void)munmap(window->reserved, WINDOW_MAXIMUM + HUGE_PAGE);
    if (ftruncate(window->fd, (off_t)end) < 0)
        errno = 0; /* the file stays larger than necessary */
    window->reserved = window->memory = NULL;
    window->size = 0;
}
