/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/bulk/load.h"
#include "data/copy/helper.h"
#include "host/files/large-files.h"

enum { HELPER_BYTES = 32 << 20 /* a helper process isn't worthwhile for less */ };

/* Either many files in `directory`, named by their numbers, or one open file `fd`. */
struct file_load {
    const struct bulk *bulk;
    int directory;
    int fd;
    const struct large_content *contents; /* sorted by number */
    size_t count;
};

/* The file of `directory` to which a thread has written last. */
struct open_file {
    const struct file_load *load;
    uint64_t number;
    int fd;
};

int large_file_check(const struct bulk *bulk, uint64_t number, uint64_t size, struct error *error)
{
    const struct extent *extents;
    size_t count = extent_index_find(&bulk->index, EXTENT_FILE, number, &extents), i = 0;
    uint64_t end = 0; /* end of the contiguous data so far */

    while (i < count && extents[i].start == end)
        end += extents[i++].length;
    /* Bulk data consists of whole pages, so it may be a little longer than the file. */
    if (i == count && end >= size && end - size < EXTENT_ALIGNMENT)
        return 0;
    (void)error_set(error, "snapshot-extents", 0, "Bulk data of file %" PRIu64 " is missing",
                    number);
    return -EBADMSG;
}

static int write_extent(int fd, uint64_t size, const struct extent *extent, const char *data,
                        struct error *error)
{
    int r = extent->start < size
                ? file_write_at(fd, data, MIN(extent->length, size - extent->start), extent->start)
                : 0;

    return r < 0 ? error_set(error, copy_write_code(r, "copy-write"), r,
                             "Can't write the contents of a file")
                 : 0;
}

static int compare_contents(const void *a, const void *b)
{
    const struct large_content *x = a, *y = b;

    return x->number == y->number ? 0 : x->number < y->number ? -1 : 1;
}

static const struct large_content *find_content(const struct file_load *load, uint64_t number)
{
    const struct large_content key = {.number = number};

    return bsearch(&key, load->contents, load->count, sizeof key, compare_contents);
}

static int open_numbered(int directory, uint64_t number, int flags)
{
    CLEANUP(free_ptr) char *name = text_format("%" PRIu64, number);

    return file_open_beneath(directory, name, O_WRONLY | flags, flags & O_CREAT ? 0600 : 0);
}

/* Zeros remain holes. */
static int select_contents(void *context, const struct extent *extent, struct error *error)
{
    (void)error;
    return extent->kind == EXTENT_FILE && extent->form != EXTENT_ZERO &&
           find_content(context, extent->owner);
}

static int open_file_thread(void *context, unsigned index, const atomic_bool *stop,
                            void **ret_thread, struct error *error)
{
    struct open_file *file = allocate(sizeof *file);

    (void)index;
    (void)stop;
    (void)error;
    *file = (struct open_file){.load = context, .fd = -1};
    *ret_thread = file;
    return 0;
}

static int close_file_thread(void *thread, struct error *error)
{
    (void)error;
    close_fd(&((struct open_file *)thread)->fd);
    free(thread);
    return 0;
}

static int write_file_extent(void *thread, const struct extent *extent, const void *data,
                             struct error *error)
{
    struct open_file *file = thread;
    const struct file_load *load = file->load;

    if (load->fd < 0 && file->number != extent->owner) {
        close_fd(&file->fd);
        file->number = extent->owner;
        file->fd = open_numbered(load->directory, file->number, 0);
        if (file->fd < 0)
            return error_set(error, "copy-write", file->fd, "Can't open a file for large contents");
    }
    return write_extent(load->fd < 0 ? file->fd : load->fd, find_content(load, extent->owner)->size,
                        extent, data, error);
}

static int load_contents(struct file_load *files, unsigned threads, struct error *error)
{
    /* The kernel lets only one thread at a time write to a file, so each thread begins with another
     * one. */
    const struct bulk_load load = {
        .filter = select_contents,
        .sink = {.open = open_file_thread, .close = close_file_thread, .write = write_file_extent},
        .context = files,
        .access = BLOB_DIRECT,
        .threads = threads,
        .lanes = files->count < threads ? (unsigned)files->count : threads};

    return bulk_load(files->bulk, &load, error);
}

static int run_large_file_load(void *context, const struct progress *progress, struct error *error)
{
    struct file_load *load = context;

    (void)progress;
    return load_contents(load, bulk_threads(load->bulk, BLOB_DIRECT), error);
}

static int run_file_load(struct file_load *load, uint64_t bytes, struct error *error)
{
    if (bytes < HELPER_BYTES || copy_threads(0) == 1)
        return load_contents(load, 1, error);
    return helper_run(run_large_file_load, load, NULL, error);
}

int large_file_load(const struct bulk *bulk, const struct large_content *content, int fd,
                    struct error *error)
{
    struct file_load load = {
        .bulk = bulk, .directory = -1, .fd = fd, .contents = content, .count = 1};

    return run_file_load(&load, content->size, error);
}

int large_files_load(const struct bulk *bulk, const struct large_content *contents, size_t count,
                     int directory, struct error *error)
{
    CLEANUP(free_ptr) struct large_content *sorted = allocate((count + 1) * sizeof *sorted);
    struct file_load load = {
        .bulk = bulk, .directory = directory, .fd = -1, .contents = sorted, .count = count};
    uint64_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        CLEANUP(close_fd) int fd = open_numbered(directory, contents[i].number, O_CREAT | O_EXCL);
        int number = fd < 0 ? -fd : ftruncate(fd, (off_t)contents[i].size) < 0 ? errno : 0;

        if (number)
            return error_set(error, copy_write_code(number, "copy-write"), number,
                             "Can't make a file for large contents");
        sorted[i] = contents[i];
        bytes += contents[i].size;
    }
    qsort(sorted, count, sizeof *sorted, compare_contents);
    return count > 0 ? run_file_load(&load, bytes, error) : 0;
}
