/* SPDX-License-Identifier: Apache-2.0 */
#include "data/blob/file.h"

#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <linux/magic.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/collapse.h"
#include "data/copy/engine.h"

enum {
    DIRECT_MINIMUM = 256 << 10, /* for less, the readahead of the kernel is faster */
    SLOW_BYTES_PER_USEC = 500,  /* a single processor fills the page cache at this speed */
    TRIAL_USEC = 200000,        /* the speed is not judged earlier */
    DISK_THREADS = 8,           /* they wait for the disk, and need no processor */
    READ_STEP = 256 << 10,      /* bytes between two calls of `arrived` */
    SAMPLE_USEC = 50000,
    SAMPLE_BYTES = 64 << 20,
    SAMPLE_READ_MAXIMUM = 8 << 20,
};

struct file_blobs {
    struct blobs base;
    int directory;
    /* The speed of all reads, direct or not, since the first of the present queues was created. */
    atomic_uint queues;
    atomic_uint_least64_t begun_usec, bytes;
    atomic_bool slow;
};

struct file_blob {
    struct blob base;
    uint64_t size; /* when it was opened */
    int direct;    /* opened with O_DIRECT; -1: always read through the cache */
};

struct file_queue {
    struct blob_queue base;
    enum blob_access access;
    unsigned depth;
    enum { RING_UNTRIED, RING_OPEN, RING_UNAVAILABLE } ring_state;
    struct io_uring ring;
};

/* Others may replace the file in the store, so it is opened by its descriptor. */
static int reopen_direct(int fd)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", fd);
    struct statfs fs;

    if (fstatfs(fd, &fs) < 0 || (fs.f_type != EXT4_SUPER_MAGIC && fs.f_type != XFS_SUPER_MAGIC))
        return -1;
    return open(link, O_RDONLY | O_DIRECT | O_NONBLOCK | O_CLOEXEC);
}

struct blob *blob_of_file(struct blobs *blobs, int fd, uint64_t size)
{
    struct file_blob *file = allocate(sizeof *file);

    *file = (struct file_blob){
        .base = {.blobs = blobs, .fd = fd}, .size = size, .direct = reopen_direct(fd)};
    return &file->base;
}

static int open_file_blob(struct blobs *blobs, const char *path, struct blob **ret_blob)
{
    /* Other users may have put a FIFO or a terminal there. Opening it must not block or have
     * effects. */
    CLEANUP(close_fd)
    int fd = file_open_beneath(((struct file_blobs *)blobs)->directory, path,
                               O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);
    struct stat st;

    if (fd < 0)
        return fd;
    if (fstat(fd, &st) < 0)
        return -errno;
    if (!S_ISREG(st.st_mode))
        return -EINVAL;
    *ret_blob = blob_of_file(blobs, steal_fd(&fd), (uint64_t)st.st_size);
    return 0;
}

static void close_file_blob(struct blob *blob)
{
    struct file_blob *file = (struct file_blob *)blob;

    close_fd(&file->direct);
    close_fd(&blob->fd);
    free(file);
}

/* A read with RWF_NOWAIT would show the same as mincore(2), but start a readahead. */
bool file_page_is_cached(int fd, uint64_t offset)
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

static bool is_sample_complete(const struct read_sample *sample)
{
    return sample->usec >= SAMPLE_USEC || sample->bytes >= SAMPLE_BYTES;
}

/* The reads grow, because a slow disk needs long for one that keeps a fast disk busy. Where direct
 * I/O is refused, as by an older tmpfs, the page cache is the storage. */
bool read_sample_add(struct read_sample *sample, int fd, uint64_t start, uint64_t end)
{
    CLEANUP(free_ptr) char *buffer = aligned_alloc(HUGE_PAGE, SAMPLE_READ_MAXIMUM);
    const int flags = fcntl(fd, F_GETFL);

    if (!buffer || flags < 0)
        return false;
    (void)madvise(buffer, SAMPLE_READ_MAXIMUM, MADV_HUGEPAGE);
    (void)fcntl(fd, F_SETFL, flags | O_DIRECT);
    for (uint64_t offset = roundup(start, COPY_ALIGNMENT);
         !is_sample_complete(sample) && offset + DIRECT_MINIMUM <= end;) {
        const size_t length =
            MIN(MIN(MAX(sample->bytes, DIRECT_MINIMUM), SAMPLE_READ_MAXIMUM), end - offset) /
            COPY_ALIGNMENT * COPY_ALIGNMENT;
        uint64_t begun;

        memset(buffer, 0, length); /* new pages would take longer than a fast disk */
        begun = clock_now_usec();
        if (pread(fd, buffer, length, (off_t)offset) != (ssize_t)length)
            break;
        sample->usec += clock_now_usec() - begun;
        sample->bytes += length;
        offset += length;
    }
    (void)fcntl(fd, F_SETFL, flags);
    return is_sample_complete(sample);
}

double read_sample_rate(const struct read_sample *sample)
{
    return (double)sample->bytes * 1e6 / (double)(sample->usec + 1);
}

bool blob_file_is_cold(const struct blob *blob, uint64_t offset)
{
    return ((const struct file_blob *)blob)->direct >= 0 && !file_page_is_cached(blob->fd, offset);
}

unsigned blob_file_threads(const struct blob *blob, uint64_t offset, enum blob_access access)
{
    unsigned processors = copy_threads(0);
    struct io_uring ring;

    if (processors >= DISK_THREADS || !blob_file_is_cold(blob, offset))
        return 0;
    if (access != BLOB_QUEUED || io_uring_queue_init(1, &ring, 0) < 0)
        return DISK_THREADS;
    io_uring_queue_exit(&ring);
    /* The additional thread uses the disk while another one waits for the kernel. */
    return processors + 1;
}

static unsigned count_file_threads(const struct blob *blob, enum blob_access access)
{
    const uint64_t size = ((const struct file_blob *)blob)->size;

    return size == 0 ? 0 : blob_file_threads(blob, size - 1, access);
}

static int new_file_queue(struct blobs *blobs, enum blob_access access, unsigned depth,
                          struct blob_queue **ret_queue)
{
    struct file_blobs *files = (struct file_blobs *)blobs;
    struct file_queue *queue = allocate(sizeof *queue);

    if (atomic_fetch_add(&files->queues, 1) == 0) {
        files->begun_usec = files->bytes = 0;
        files->slow = false;
    }
    *queue = (struct file_queue){.base.blobs = blobs, .access = access, .depth = depth};
    *ret_queue = &queue->base;
    return 0;
}

static void free_file_queue(struct blob_queue *base)
{
    struct file_queue *queue = (struct file_queue *)base;

    if (queue->ring_state == RING_OPEN)
        io_uring_queue_exit(&queue->ring);
    (void)atomic_fetch_sub(&((struct file_blobs *)base->blobs)->queues, 1);
    free(queue);
}

/* Counts a read. Once the disk was too slow, the answer stays false. */
static bool disk_is_fast(struct file_blobs *files, size_t length)
{
    uint_least64_t now = clock_now_usec(), begun = 0;
    uint64_t bytes = atomic_fetch_add(&files->bytes, length);

    /* The first read sets the start time, and all others get it in `begun`. */
    if (!atomic_compare_exchange_strong(&files->begun_usec, &begun, now) &&
        now > begun + TRIAL_USEC + bytes / SLOW_BYTES_PER_USEC)
        atomic_store(&files->slow, true);
    return !atomic_load(&files->slow);
}

/* Reads through the page cache. This also follows a direct read that has failed, and finds the
 * reason. On a tmpfs, a copy from a mapping takes more time than this. */
static int read_in_steps(struct blob_io *io)
{
    size_t step = io->arrived ? READ_STEP : io->length;

    while (io->done < io->length) {
        size_t length = io->length - io->done < step ? io->length - io->done : step;
        ssize_t n = pread(io->blob->fd, (char *)io->buffer + io->done, length,
                          (off_t)(io->offset + io->done));

        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return n < 0 ? -errno : 0;
        io->done += (size_t)n;
        if (io->arrived)
            io->arrived(io);
    }
    return 0;
}

static int finish_direct_read(struct blob_io *io, ssize_t result)
{
    if (result != (ssize_t)io->length)
        return read_in_steps(io);
    io->done = io->length;
    return 0;
}

static int start_direct_read(struct file_queue *queue, int fd, struct blob_io *io)
{
    struct io_uring_sqe *entry;
    int r;

    /* The ring is created for the first direct read. Most restores make none. */
    if (queue->access == BLOB_QUEUED && queue->ring_state == RING_UNTRIED)
        queue->ring_state =
            io_uring_queue_init(queue->depth, &queue->ring, 0) == 0 ? RING_OPEN : RING_UNAVAILABLE;
    entry = queue->ring_state == RING_OPEN ? io_uring_get_sqe(&queue->ring) : NULL;
    if (!entry)
        return finish_direct_read(io, pread(fd, io->buffer, io->length, (off_t)io->offset));
    io_uring_prep_read(entry, fd, io->buffer, (unsigned)io->length, io->offset);
    io_uring_sqe_set_data(entry, io);
    r = io_uring_submit(&queue->ring);
    return r == 1 ? BLOB_PENDING : r < 0 ? r : -EAGAIN;
}

static int start_file_read(struct blob_queue *base, struct blob_io *io)
{
    struct file_queue *queue = (struct file_queue *)base;
    const struct file_blob *file = (const struct file_blob *)io->blob;

    if (io->offset > INT64_MAX) /* beyond the end of any file, but pread(2) refuses it */
        return 0;
    if (queue->access == BLOB_AHEAD &&
        file_page_is_cached(file->base.fd, io->offset + io->length - 1))
        io->done = io->length;
    if (queue->access >= BLOB_DIRECT && file->direct >= 0 &&
        disk_is_fast((struct file_blobs *)base->blobs, io->length) &&
        io->length >= DIRECT_MINIMUM &&
        !file_page_is_cached(file->base.fd, io->offset + io->length / 2))
        return start_direct_read(queue, file->direct, io);
    return read_in_steps(io);
}

static int complete_file_read(struct blob_queue *base, bool wait, struct blob_io **ret_io)
{
    struct io_uring *ring = &((struct file_queue *)base)->ring;
    struct io_uring_cqe *completion;
    struct blob_io *io;

    if ((wait ? io_uring_wait_cqe(ring, &completion) : io_uring_peek_cqe(ring, &completion)) < 0)
        return -EAGAIN;
    io = io_uring_cqe_get_data(completion);
    io->result = finish_direct_read(io, completion->res);
    io_uring_cqe_seen(ring, completion);
    *ret_io = io;
    return 0;
}

static void free_file_blobs(struct blobs *blobs)
{
    free(blobs);
}

struct blobs *blobs_of_directory(int directory)
{
    static const struct blob_ops ops = {.open = open_file_blob,
                                        .close = close_file_blob,
                                        .threads = count_file_threads,
                                        .queue_new = new_file_queue,
                                        .queue_free = free_file_queue,
                                        .read = start_file_read,
                                        .complete = complete_file_read,
                                        .free = free_file_blobs};
    struct file_blobs *files = allocate(sizeof *files);

    files->base.ops = &ops;
    files->directory = directory;
    return &files->base;
}
