/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/large-files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/bulk/sink.h"
#include "data/copy/helper.h"

enum {
    WORTHWHILE = 16 << 20,
    WAITING_MAXIMUM = 64, /* each keeps a descriptor open */
    PIECE = 1 << 20,
};

struct large_file {
    int fd;
    uint64_t number, size;
    bool dense; /* without holes: searching for them takes long */
    char *path;
};

bool large_file_is_worthwhile(const struct statx *st)
{
    return st->stx_blocks * 512 >= WORTHWHILE && st->stx_size >= WORTHWHILE;
}

/* Bulk data consists of whole pages. */
static uint64_t whole_pages(uint64_t size)
{
    return (size + EXTENT_ALIGNMENT - 1) / EXTENT_ALIGNMENT * EXTENT_ALIGNMENT;
}

static void close_waiting_files(struct large_files *files)
{
    for (size_t i = 0; i < files->waiting_count; i++) {
        close_fd(&files->waiting[i].fd);
        free(files->waiting[i].path);
    }
    files->waiting_count = 0;
}

void large_files_done(struct large_files *files)
{
    close_waiting_files(files);
    free(files->waiting);
    files->waiting = NULL;
}

int large_files_add(struct large_files *files, int fd, const char *path, const struct statx *st,
                    uint64_t *ret_number, struct error *error)
{
    int r = files->waiting_count == WAITING_MAXIMUM ? large_files_save(files, error) : 0;

    if (r == 0 && ARRAY_GROW(files->waiting, files->waiting_count) < 0)
        r = error_set(error, "out-of-memory", ENOMEM, "Too many large files");
    if (r < 0) {
        (void)close(fd);
        return r;
    }
    /* Numbers begin at 1: for the reader, 0 means that the contents are in the archive. */
    *ret_number = ++files->count;
    files->waiting[files->waiting_count++] =
        (struct large_file){.fd = fd,
                            .number = *ret_number,
                            .size = st->stx_size,
                            .dense = st->stx_blocks * 512 >= st->stx_size,
                            .path = text_copy(path)};
    return 0;
}

/* Data between two holes: one object of the copy engine. */
struct segment {
    const struct large_file *file;
    uint64_t start;
};

struct save_job {
    struct bulk_writer *bulk;
    struct bulk_sink *sink;
    struct segment *segments;
    size_t count;
    uint64_t *sizes;
    uint64_t bytes;
};

/* Zeros fill the page after the last byte of a file. */
static int read_segment(void *context, struct copy_request *request)
{
    const struct save_job *job = context;
    const struct segment *segment = &job->segments[request->object];
    const struct large_file *file = segment->file;
    uint64_t start = segment->start + request->offset;
    uint64_t length = request->length;
    char *buffer = request->buffer;
    int r;

    if (length > file->size - start) {
        length = file->size - start;
        memset(buffer + length, 0, request->length - length);
    }
    r = file_read_at(file->fd, buffer, length, start);
    if (r < 0) /* shorter than before: a process still writes to it */
        return error_set(&request->error, "rootfs-save", r == -ENODATA ? EBUSY : r,
                         "Can't save /%s", file->path);
    return 0;
}

static char *name_segment(void *context, const struct copy_request *request)
{
    const struct save_job *job = context;

    return text_format("/%s", job->segments[request->object].file->path);
}

static struct extent identify_segment(void *context, size_t object)
{
    const struct save_job *job = context;
    const struct segment *segment = &job->segments[object];

    return (struct extent){
        .kind = EXTENT_FILE, .owner = segment->file->number, .start = segment->start};
}

static int run_large_file_save(void *context, const struct progress *progress, struct error *error)
{
    static const struct copy_endpoint_ops source = {.submit = read_segment, .name = name_segment};
    struct save_job *job = context;
    const struct copy_job copy = {.sizes = job->sizes,
                                  .count = job->count,
                                  .source = {.ops = &source, .context = job},
                                  .sink = bulk_sink_endpoint(job->sink, BULK_STORES_ZEROS),
                                  .buffers = {.size = PIECE},
                                  .threads = copy_threads(0),
                                  .progress = progress};

    return copy_run(&copy, error);
}

static void save_job_done(struct save_job *job)
{
    free(job->segments);
    free(job->sizes);
    bulk_sink_free(job->sink);
}

static int add_segment(struct save_job *job, const struct large_file *file, uint64_t start,
                       uint64_t end, struct error *error)
{
    if (ARRAY_GROW(job->segments, job->count) < 0 || ARRAY_GROW(job->sizes, job->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "/%s has too many holes", file->path);
    job->segments[job->count] = (struct segment){.file = file, .start = start};
    job->sizes[job->count++] = end - start;
    job->bytes += end - start;
    return 0;
}

static int add_hole(const struct save_job *job, const struct large_file *file, uint64_t start,
                    uint64_t end, struct error *error)
{
    const struct extent hole = {.kind = EXTENT_FILE,
                                .owner = file->number,
                                .start = start,
                                .length = end - start,
                                .form = EXTENT_ZERO};

    return start < end ? bulk_writer_add(job->bulk, &hole, error) : 0;
}

void file_find_data(int fd, uint64_t at, uint64_t size, uint64_t *ret_start, uint64_t *ret_end)
{
    off_t data = lseek(fd, (off_t)at, SEEK_DATA);
    /* ENXIO: only a hole follows. After any other error, treating the rest as data is safe. */
    uint64_t start = data >= 0 ? (uint64_t)data : errno == ENXIO ? size : at;
    off_t hole = data < 0 ? -1 : lseek(fd, data, SEEK_HOLE);

    *ret_start = start < size ? start : size;
    *ret_end = hole >= 0 && (uint64_t)hole < size ? (uint64_t)hole : size;
}

/* Finds the next data from `at` on, extended to whole pages. */
static void find_next_data(const struct large_file *file, uint64_t at, uint64_t *ret_start,
                           uint64_t *ret_end)
{
    uint64_t data = at, hole = file->size;

    if (!file->dense)
        file_find_data(file->fd, at, file->size, &data, &hole);
    *ret_start =
        data < file->size ? data / EXTENT_ALIGNMENT * EXTENT_ALIGNMENT : whole_pages(file->size);
    *ret_end = whole_pages(hole);
}

static int add_file_segments(struct save_job *job, const struct large_file *file,
                             struct error *error)
{
    uint64_t at = 0, end = whole_pages(file->size);
    struct stat st;
    int r = 0;

    while (r == 0 && at < end) {
        uint64_t data, hole;

        find_next_data(file, at, &data, &hole);
        r = add_hole(job, file, at, data, error);
        if (r == 0 && data < hole)
            r = add_segment(job, file, data, hole, error);
        at = hole;
    }
    /* A file that was truncated meanwhile would look as if it ended with a hole. */
    if (r == 0 && (fstat(file->fd, &st) < 0 || (uint64_t)st.st_size < file->size))
        r = error_set(error, "rootfs-save", EBUSY, "Can't save /%s: it became shorter", file->path);
    return r;
}

int large_files_save(struct large_files *files, struct error *error)
{
    CLEANUP(save_job_done) struct save_job job = {0};
    int r;

    if (files->waiting_count == 0)
        return 0;
    r = files->open(files->context, &job.bulk, error);
    if (r == 0)
        r = bulk_sink_new(job.bulk, copy_threads(0), identify_segment, &job, &job.sink, error);
    for (size_t i = 0; r == 0 && i < files->waiting_count; i++)
        r = add_file_segments(&job, &files->waiting[i], error);
    if (r == 0)
        r = helper_run(run_large_file_save, &job, files->progress, error);
    if (r == 0)
        r = bulk_sink_register(job.sink, job.bytes, error);
    close_waiting_files(files);
    return r;
}
