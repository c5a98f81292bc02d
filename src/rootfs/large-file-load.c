/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/interrupt.h"
#include "basic/text.h"
#include "copy/helper.h"
#include "copy/parallel.h"
#include "rootfs/large-files.h"

enum {
    SLICE_EXTENTS = 8,       /* extents that a thread takes at a time */
    HELPER_BYTES = 32 << 20, /* a helper process isn't worthwhile for less */
};

struct load_file {
    uint64_t number, size;
    atomic_uint_least64_t next; /* index of the next extent to load */
    uint64_t end;
};

/* Either many files in `directory`, named by their numbers, or one open file `fd`. */
struct load_job {
    const struct bulk *bulk;
    int directory;
    int fd;
    struct load_file *files;
    size_t count;
    uint64_t bytes;
};

static int find_extents(const struct bulk *bulk, uint64_t number, struct extent_cursor *ret_cursor,
                        struct error *error)
{
    return extent_cursor_find(bulk_index(bulk), EXTENT_FILE, number, 0, INT64_MAX, ret_cursor,
                              error);
}

int large_file_check(const struct bulk *bulk, uint64_t number, uint64_t size, struct error *error)
{
    struct extent_cursor cursor;
    struct extent extent;
    uint64_t end = 0; /* end of the contiguous data so far */
    int r = find_extents(bulk, number, &cursor, error);

    while (r == 0 && (r = extent_cursor_next(&cursor, &extent, error)) > 0) {
        r = extent.start == end ? 0 : -EBADMSG;
        end += extent.length;
    }
    /* Bulk data consists of whole pages, so it may be a little longer than the file. */
    if (r == 0 && end >= size && end - size < EXTENT_ALIGNMENT)
        return 0;
    if (r == 0 || r == -EBADMSG)
        (void)error_set(error, "snapshot-extents", 0, "Bulk data of file %llu is missing",
                        (unsigned long long)number);
    return r < 0 ? r : -EBADMSG;
}

static int write_extent(int fd, uint64_t size, const struct extent *extent, const char *data,
                        struct error *error)
{
    uint64_t length = extent->length;

    if (extent->start >= size)
        return 0;
    if (length > size - extent->start)
        length = size - extent->start;
    for (uint64_t done = 0; done < length;) {
        ssize_t n = pwrite(fd, data + done, length - done, (off_t)(extent->start + done));

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return error_set(error, copy_write_code(errno, "copy-write"), errno,
                             "Can't write the contents of a file");
        done += (uint64_t)n;
    }
    return 0;
}

static int load_slice(const struct load_job *job, const struct load_file *file, int fd,
                      uint64_t first, char *buffer, struct error *error)
{
    uint64_t left = file->end - first;
    struct extent_cursor cursor;
    struct extent extent;
    int r;

    extent_cursor_slice(bulk_index(job->bulk), first, left < SLICE_EXTENTS ? left : SLICE_EXTENTS,
                        &cursor);
    while ((r = extent_cursor_next(&cursor, &extent, error)) > 0) {
        if (extent.form == EXTENT_ZERO) /* a hole */
            continue;
        r = bulk_read_extent(job->bulk, &extent, buffer, error);
        if (r == 0)
            r = write_extent(fd, file->size, &extent, buffer, error);
        if (r < 0)
            return r;
    }
    return r;
}

static char *file_name(const struct load_file *file)
{
    return text_format("%" PRIu64, file->number);
}

/* Loads what is left of a file; several threads may work on the same one. */
static int load_file(struct load_job *job, struct load_file *file, unsigned index,
                     const atomic_bool *stop, char *buffer, struct error *error)
{
    CLEANUP(free_ptr) char *name = file_name(file);
    CLEANUP(close_fd) int opened = -1;
    uint64_t first;
    int r = 0;

    if (atomic_load(&file->next) >= file->end)
        return 0;
    if (job->fd < 0)
        opened = file_open_beneath(job->directory, name, O_WRONLY, 0);
    if (job->fd < 0 && opened < 0)
        return error_set(error, "copy-write", opened, "Can't open a file for large contents");
    while (r == 0 && !atomic_load(stop) &&
           (first = atomic_fetch_add(&file->next, SLICE_EXTENTS)) < file->end) {
        r = load_slice(job, file, job->fd < 0 ? opened : job->fd, first, buffer, error);
        if (r == 0 && index == 0) /* only the calling thread receives signals */
            r = interrupt_check(error);
    }
    return r;
}

/* The kernel lets only one thread at a time write to a file, so each thread starts with a different
 * one. */
static int load_files(void *context, unsigned index, const atomic_bool *stop, struct error *error)
{
    struct load_job *job = context;
    CLEANUP(free_ptr) char *buffer = aligned_alloc(COPY_ALIGNMENT, EXTENT_STORED_MAXIMUM);
    int r = 0;

    if (!buffer)
        return error_set(error, "out-of-memory", ENOMEM, "Can't allocate a buffer for copying");
    for (size_t i = 0; r == 0 && i < job->count; i++)
        r = load_file(job, &job->files[(index + i) % job->count], index, stop, buffer, error);
    return r;
}

static int run_large_file_load(void *context, const struct progress *progress, struct error *error)
{
    const struct load_job *job = context;

    (void)progress;
    return parallel_run(bulk_threads(job->bulk), load_files, context, error);
}

static int run_load_job(struct load_job *job, struct error *error)
{
    if (job->bytes < HELPER_BYTES || copy_threads(0) == 1)
        return parallel_run(1, load_files, job, error);
    return helper_run(run_large_file_load, job, NULL, error);
}

static int add_load_file(struct load_job *job, const struct large_content *content,
                         struct error *error)
{
    struct load_file *file = &job->files[job->count];
    struct extent_cursor cursor;
    int r = find_extents(job->bulk, content->number, &cursor, error);

    if (r < 0)
        return r;
    file->number = content->number;
    file->size = content->size;
    file->next = cursor.next;
    file->end = cursor.end;
    job->bytes += content->size;
    job->count++;
    return 0;
}

int large_file_load(const struct bulk *bulk, const struct large_content *content, int fd,
                    struct error *error)
{
    struct load_file file = {0};
    struct load_job job = {.bulk = bulk, .directory = -1, .fd = fd, .files = &file};
    int r = add_load_file(&job, content, error);

    return r < 0 ? r : run_load_job(&job, error);
}

static int create_load_file(const struct load_job *job, const struct load_file *file,
                            struct error *error)
{
    CLEANUP(free_ptr) char *name = file_name(file);
    CLEANUP(close_fd)
    int fd = file_open_beneath(job->directory, name, O_WRONLY | O_CREAT | O_EXCL, 0600);
    int number = fd < 0 ? -fd : ftruncate(fd, (off_t)file->size) < 0 ? errno : 0;

    return number ? error_set(error, copy_write_code(number, "copy-write"), number,
                              "Can't make a file for large contents")
                  : 0;
}

int large_files_load(const struct bulk *bulk, const struct large_content *contents, size_t count,
                     int directory, struct error *error)
{
    CLEANUP(free_ptr) struct load_file *files = allocate((count + 1) * sizeof *files);
    struct load_job job = {.bulk = bulk, .directory = directory, .fd = -1, .files = files};
    int r = 0;

    for (size_t i = 0; r == 0 && i < count; i++) {
        r = add_load_file(&job, &contents[i], error);
        if (r == 0)
            r = create_load_file(&job, &files[i], error);
    }
    return r < 0 ? r : run_load_job(&job, error);
}
