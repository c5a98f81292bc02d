/* SPDX-License-Identifier: Apache-2.0 */
#include "store-slow.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/format/manifest.h"
#include "data/store/directory.h"

enum { DELAY_MSEC = 50, READS_BYTES = 2 * sizeof(struct slow_reads) };

struct slow_store {
    struct store store;
    struct store *inner;
    struct slow_reads *reads; /* of shards, and of other files */
};

struct slow_version {
    struct store_version version;
    struct store_version *inner;
};

struct slow_upload {
    struct store_upload upload;
    struct store_upload *inner;
};

struct slow_blobs {
    struct blobs blobs;
    struct blobs *inner;
    struct slow_reads *reads;
};

struct slow_blob {
    struct blob blob;
    struct blob *inner;
    int failure; /* of opening it, which the first read reports */
    struct slow_reads *reads;
};

struct slow_queue {
    struct blob_queue queue;
    unsigned depth, count;
    struct {
        struct blob_io *io;
        uint64_t due_usec;
    } pending[];
};

static int open_slow_blob(struct blobs *base, const char *path, struct blob **ret_blob)
{
    struct slow_blobs *blobs = (struct slow_blobs *)base;
    struct slow_blob *blob = allocate(sizeof *blob);
    bool shard = text_starts_with(path, "bulk/") && isdigit((unsigned char)path[strlen("bulk/")]);

    *blob = (struct slow_blob){.blob = {base, -1}, .reads = &blobs->reads[shard ? 0 : 1]};
    blob->failure = blob_open(blobs->inner, path, &blob->inner);
    *ret_blob = &blob->blob;
    return 0;
}

static void close_slow_blob(struct blob *blob)
{
    blob_close(((struct slow_blob *)blob)->inner);
    free(blob);
}

static int slow_queue_new(struct blobs *blobs, enum blob_access access, unsigned depth,
                          struct blob_queue **ret_queue)
{
    struct slow_queue *queue = allocate(sizeof *queue + depth * sizeof queue->pending[0]);

    (void)access;
    queue->queue.blobs = blobs;
    queue->depth = depth;
    *ret_queue = &queue->queue;
    return 0;
}

static void slow_queue_free(struct blob_queue *queue)
{
    if (((struct slow_queue *)queue)->count > 0)
        abort();
    free(queue);
}

static int start_slow_read(struct blob_queue *base, struct blob_io *io)
{
    struct slow_queue *queue = (struct slow_queue *)base;
    struct slow_reads *reads = ((struct slow_blob *)io->blob)->reads;
    unsigned now = atomic_fetch_add(&reads->in_flight, 1) + 1, most = atomic_load(&reads->most);

    while (now > most && !atomic_compare_exchange_weak(&reads->most, &most, now)) {
    }
    if (queue->count == queue->depth)
        abort();
    queue->pending[queue->count].io = io;
    queue->pending[queue->count++].due_usec = clock_now_usec() + DELAY_MSEC * 1000;
    return BLOB_PENDING;
}

/* Answers only a caller that waits, so the reads in flight don't depend on the speed of the
 * machine. The newest read comes first, which a caller can't take for the order in which it has
 * asked. */
static int complete_slow_read(struct blob_queue *base, bool wait, struct blob_io **ret_io)
{
    struct slow_queue *queue = (struct slow_queue *)base;
    const struct slow_blob *blob;
    struct blob_io *io;
    unsigned i = 0;

    if (!wait || queue->count == 0)
        return -EAGAIN;
    while (clock_now_usec() < queue->pending[0].due_usec)
        clock_sleep_msec(5);
    while (i + 1 < queue->count && queue->pending[i + 1].due_usec <= clock_now_usec())
        i++;
    io = queue->pending[i].io;
    memmove(&queue->pending[i], &queue->pending[i + 1],
            (--queue->count - i) * sizeof queue->pending[0]);
    blob = (const struct slow_blob *)io->blob;
    io->result = blob->failure
                     ? blob->failure
                     : blob_read(blob->inner, io->offset, io->buffer, io->length, &io->done);
    atomic_fetch_sub(&blob->reads->in_flight, 1);
    *ret_io = io;
    return 0;
}

static void slow_blobs_free(struct blobs *blobs)
{
    blobs_free(((struct slow_blobs *)blobs)->inner);
    free(blobs);
}

static struct store *inner_store(const struct store *store)
{
    return ((const struct slow_store *)store)->inner;
}

static struct blobs *slow_blobs(struct store_version *version)
{
    static const struct blob_ops ops = {.open = open_slow_blob,
                                        .close = close_slow_blob,
                                        .queue_new = slow_queue_new,
                                        .queue_free = slow_queue_free,
                                        .read = start_slow_read,
                                        .complete = complete_slow_read,
                                        .free = slow_blobs_free};
    struct store_version *inner = ((struct slow_version *)version)->inner;
    struct slow_blobs *blobs = allocate(sizeof *blobs);

    *blobs = (struct slow_blobs){.blobs = {.ops = &ops, .remote = true},
                                 .inner = inner->store->ops->blobs(inner),
                                 .reads = ((struct slow_store *)version->store)->reads};
    return &blobs->blobs;
}

static int slow_list(struct store *store, const char *id, struct store_page *page,
                     struct error *error)
{
    return inner_store(store)->ops->list(inner_store(store), id, page, error);
}

static int slow_lease(struct store *store, const char *id, const char *number,
                      struct store_version **ret_version, struct error *error)
{
    struct store_version *inner;
    struct slow_version *version;
    int r = inner_store(store)->ops->lease(inner_store(store), id, number, &inner, error);

    if (r < 0)
        return r;
    version = allocate(sizeof *version);
    *version = (struct slow_version){.version = {.store = store, .directory = -1}, .inner = inner};
    *ret_version = &version->version;
    return 0;
}

static int slow_stat(struct store_version *version, const char *path, struct store_stat *ret_stat,
                     struct error *error)
{
    struct store_version *inner = ((struct slow_version *)version)->inner;

    return inner->store->ops->stat(inner, path, ret_stat, error);
}

static void slow_release(struct store_version *version)
{
    struct store_version *inner = ((struct slow_version *)version)->inner;

    inner->store->ops->release(inner);
    free(version);
}

static int copy_file(int from, int directory, const char *path, struct error *error)
{
    CLEANUP(free_ptr) char *data = NULL;
    CLEANUP(close_fd) int fd = -1;
    size_t length = 0;
    int r = file_read_regular(from, path, 1 << 30, &data, &length);

    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't read '%s'", path);
    for (const char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
        CLEANUP(free_ptr) char *parent = text_format("%.*s", (int)(slash - path), path);

        (void)mkdirat(directory, parent, 0700);
    }
    fd = file_open_beneath(directory, path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    r = fd < 0 ? fd : file_write_all(fd, data, length);
    return r < 0 ? error_set(error, "snapshot-write", r, "Can't write '%s'", path) : 0;
}

static int slow_begin(struct store *store, const char *id, const char *version,
                      struct store_upload **ret_upload, struct error *error)
{
    struct store_upload *inner;
    struct slow_upload *upload;
    int r;

    store_skip_versions(inner_store(store), store->used_versions);
    r = directory_begin(inner_store(store), id, version, &inner, error);
    if (r < 0)
        return r;
    upload = allocate(sizeof *upload);
    *upload = (struct slow_upload){
        .upload = {.store = store, .version = inner->version, .directory = -1}, .inner = inner};
    *ret_upload = &upload->upload;
    return 0;
}

static int slow_publish(struct store_upload *upload, const struct store_contents *contents,
                        struct error *error)
{
    struct store_upload *inner = ((struct slow_upload *)upload)->inner;
    int r = 0;

    for (size_t i = 0; r == 0 && i < contents->manifest->file_count; i++)
        r = copy_file(contents->directory, inner->directory, contents->manifest->files[i].path,
                      error);
    return r < 0 ? r : directory_publish(inner, contents, error);
}

static void slow_free_upload(struct store_upload *upload)
{
    directory_free_upload(((struct slow_upload *)upload)->inner);
    free(upload);
}

static int slow_remove(struct store *store, const char *id, const char *version,
                       struct error *error)
{
    return directory_remove(inner_store(store), id, version, error);
}

static int slow_collect(struct store *store, const struct gc_options *options,
                        struct gc_result *result, struct error *error)
{
    return directory_collect(inner_store(store), options, result, error);
}

static int slow_board_put(const struct board *board, const char *name, const char *text)
{
    return board_put(&(struct board){inner_store(board->store), board->kind, board->name}, name,
                     text);
}

static void slow_board_list(const struct board *board, const char *const *names, size_t count,
                            char **ret_texts)
{
    clock_sleep_msec(DELAY_MSEC);
    board_list(&(struct board){inner_store(board->store), board->kind, board->name}, names, count,
               ret_texts);
}

static void slow_free(struct store *store)
{
    (void)munmap(((struct slow_store *)store)->reads, READS_BYTES);
    store_free(inner_store(store));
    free(store);
}

static struct slow_reads *map_reads(const char *path)
{
    CLEANUP(free_ptr) char *name = text_format("%s.reads", path);
    CLEANUP(close_fd) int fd = open(name, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    void *reads = ftruncate(fd, READS_BYTES) < 0
                      ? MAP_FAILED
                      : mmap(NULL, READS_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (reads == MAP_FAILED)
        abort();
    return reads;
}

int real_store_open(const char *url, const struct store_options *options, struct store **ret_store,
                    struct error *error) __asm__("__real_store_open");
int slow_store_open(const char *url, const struct store_options *options, struct store **ret_store,
                    struct error *error) __asm__("__wrap_store_open");

int slow_store_open(const char *url, const struct store_options *options, struct store **ret_store,
                    struct error *error)
{
    static const struct store_ops ops = {.list = slow_list,
                                         .lease = slow_lease,
                                         .stat = slow_stat,
                                         .blobs = slow_blobs,
                                         .release = slow_release,
                                         .begin = slow_begin,
                                         .publish = slow_publish,
                                         .free_upload = slow_free_upload,
                                         .remove = slow_remove,
                                         .collect = slow_collect,
                                         .board_put = slow_board_put,
                                         .board_list = slow_board_list,
                                         .free = slow_free};
    struct slow_store *store;
    struct store *inner;
    int r;

    if (!text_starts_with(url, SLOW_SCHEME))
        return real_store_open(url, options, ret_store, error);
    r = directory_store_open(url + strlen(SLOW_SCHEME), &inner, error);
    if (r < 0)
        return r;
    store = allocate(sizeof *store);
    *store = (struct slow_store){
        .store = {.ops = &ops,
                  .name = text_copy(url),
                  .scratch = text_copy_or_null(options ? options->scratch : NULL)},
        .inner = inner,
        .reads = map_reads(inner->name)};
    *ret_store = &store->store;
    return 0;
}
