/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"

/* Files up to this size are copied in this process: starting a helper process would take longer. */
enum { SMALL_FILE = 4 << 20, SMALL_PIECE = 64 << 10 };

/* The cursor of a range is its descriptor plus one, so that it is never NULL. */
static void *fd_to_cursor(int fd)
{
    return (void *)(intptr_t)(fd + 1);
}

static int cursor_to_fd(void *cursor)
{
    return (int)(intptr_t)cursor - 1;
}

/* `code`: of the error. */
static int open_copy_file(const struct copy_files *files, size_t object, int flags,
                          const char *code, void **ret_cursor, struct error *error)
{
    int fd = files->fds ? files->fds[object]
                        : file_open_beneath(files->directory, files->paths[object],
                                            flags | O_NOCTTY | O_NONBLOCK, 0);

    if (fd < 0)
        return error_set(error, code, fd, "Can't open '%s'",
                         files->fds ? "?" : files->paths[object]);
    *ret_cursor = fd_to_cursor(fd);
    return 0;
}

static int file_end(void *context, void *cursor, const struct copy_range *range, bool complete,
                    struct error *error)
{
    const struct copy_files *files = context;

    (void)range;
    (void)complete;
    (void)error;
    if (!files->fds)
        (void)close(cursor_to_fd(cursor));
    return 0;
}

static char *file_name(void *context, const struct copy_request *request)
{
    (void)context;
    return fd_path(cursor_to_fd(request->cursor));
}

static int source_begin(void *context, const struct copy_range *range, void **ret_cursor,
                        struct error *error)
{
    return open_copy_file(context, range->object, O_RDONLY, "copy-read", ret_cursor, error);
}

static uint64_t file_offset(const struct copy_files *files, size_t object)
{
    return files->offsets ? files->offsets[object] : 0;
}

static int source_submit(void *context, struct copy_request *request)
{
    uint64_t offset = file_offset(context, request->object) + request->offset;
    int r = file_read_counted(cursor_to_fd(request->cursor), request->buffer, request->length,
                              offset, &request->moved);

    if (r == -ENODATA)
        return error_set(&request->error, "copy-read", ENODATA, "The file became shorter");
    return r;
}

static uint64_t source_zeros(void *context, void *cursor, size_t object, uint64_t offset,
                             uint64_t length)
{
    uint64_t start = file_offset(context, object) + offset, end = start + length;
    off_t data = lseek(cursor_to_fd(cursor), (off_t)start, SEEK_DATA);
    struct stat st;

    if (data >= 0)
        return (uint64_t)data < end ? (uint64_t)data - start : length;
    /* ENXIO means that no data follows, either because the rest of the file is a hole or because
     * the offset is beyond its end. Only the former is zero. */
    if (errno != ENXIO || fstat(cursor_to_fd(cursor), &st) < 0 || (uint64_t)st.st_size < end)
        return 0;
    return length;
}

struct copy_endpoint copy_source_files(struct copy_files *files)
{
    static const struct copy_endpoint_ops ops = {.begin = source_begin,
                                                 .end = file_end,
                                                 .submit = source_submit,
                                                 .name = file_name,
                                                 .zeros = source_zeros};

    return (struct copy_endpoint){.ops = &ops, .context = files};
}

static int sink_begin(void *context, const struct copy_range *range, void **ret_cursor,
                      struct error *error)
{
    return open_copy_file(context, range->object, O_WRONLY, "copy-write", ret_cursor, error);
}

static int sink_submit(void *context, struct copy_request *request)
{
    (void)context;
    if (request->zero) /* the parts of a new file that were not written are zero */
        return 0;
    return file_write_counted(cursor_to_fd(request->cursor), request->buffer, request->length,
                              request->offset, &request->moved);
}

/* Skips zeros, so the files have to be new and to have their final length. */
static struct copy_endpoint copy_sink_files(struct copy_files *files)
{
    static const struct copy_endpoint_ops ops = {.begin = sink_begin,
                                                 .end = file_end,
                                                 .submit = sink_submit,
                                                 .name = file_name,
                                                 .takes_zeros = true};

    return (struct copy_endpoint){.ops = &ops, .context = files};
}

struct file_copy {
    struct copy_files from;
    struct copy_files to;
    uint64_t *sizes;
    size_t count;
    unsigned threads;
};

static int run_copy(void *context, const struct progress *progress, struct error *error)
{
    struct file_copy *copy = context;
    struct copy_job job = {.sizes = copy->sizes,
                           .count = copy->count,
                           .source = copy_source_files(&copy->from),
                           .sink = copy_sink_files(&copy->to),
                           .threads = copy->threads,
                           .progress = progress};

    return copy_run(&job, error);
}

static int regular_size(int fd, uint64_t *ret_size, struct error *error)
{
    CLEANUP(free_ptr) char *path = NULL;
    struct stat st;
    int number = EINVAL;

    if (fstat(fd, &st) < 0)
        number = errno;
    else if (S_ISREG(st.st_mode)) {
        *ret_size = (uint64_t)st.st_size;
        return 0;
    }
    path = fd_path(fd);
    return error_set(error, "copy-read", number, "Can't copy '%s', which is not a regular file",
                     path ? path : "?");
}

static int prepare_target(int fd, uint64_t size, struct error *error)
{
    CLEANUP(free_ptr) char *path = NULL;
    int number;

    /* The sink skips zeros, so a file that ends with them would otherwise be too short. */
    if (ftruncate(fd, (off_t)size) == 0)
        return 0;
    number = errno;
    path = fd_path(fd);
    return error_set(error, copy_write_code(number, "copy-write"), number,
                     "Can't extend '%s' to %llu bytes", path ? path : "?",
                     (unsigned long long)size);
}

int copy_descriptors(const int *from, const int *to, size_t count, unsigned threads,
                     const struct progress *progress, struct error *error)
{
    CLEANUP(free_ptr) uint64_t *sizes = calloc(count ? count : 1, sizeof *sizes);
    struct file_copy copy = {.from = {.fds = from},
                             .to = {.fds = to},
                             .sizes = sizes,
                             .count = count,
                             .threads = copy_threads(threads)};

    if (!sizes)
        return error_set(error, "out-of-memory", ENOMEM, "Too many files to copy");
    for (size_t i = 0; i < count; i++) {
        int r = regular_size(from[i], &sizes[i], error);

        if (r == 0)
            r = prepare_target(to[i], sizes[i], error);
        if (r < 0)
            return r;
    }
    /* This process has to stay without other threads (base/basic/leaf.h). */
    return copy.threads == 1 ? run_copy(&copy, progress, error)
                             : helper_run(run_copy, &copy, progress, error);
}

static int copy_small(int from, int to, uint64_t size)
{
    CLEANUP(free_ptr) char *piece = allocate(SMALL_PIECE);

    while (size > 0) {
        ssize_t n = read(from, piece, size < SMALL_PIECE ? (size_t)size : SMALL_PIECE);
        int r;

        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return n < 0 ? -errno : 0;
        r = file_write_all(to, piece, (size_t)n);
        if (r < 0)
            return r;
        size -= (uint64_t)n;
    }
    return 0;
}

int copy_descriptor(int from, int to, uint64_t size, struct error *error)
{
    int r;

    if (size > SMALL_FILE)
        return copy_descriptors(&from, &to, 1, 0, NULL, error);
    r = copy_small(from, to, size);
    return r < 0 ? error_set(error, copy_write_code(r, "copy-write"), r, "Can't copy a file") : 0;
}
