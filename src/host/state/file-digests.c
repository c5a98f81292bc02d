/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/file-digests.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/text.h"
#include "data/copy/file.h"
#include "data/copy/helper.h"
#include "host/state/digest-cache.h"

/* Files are read in batches, so that small ones keep all threads busy. Each batch is remembered at
 * once: after an interruption, the next operation continues from there. */
enum { BATCH_FILES = 64, BATCH_BYTES = 1 << 30 };
enum { REMEMBERED_MINIMUM = 64 << 10 }; /* smaller files would only displace larger ones */
enum { SAMPLE_COUNT = 256, SAMPLE_BYTES = 64 << 10, SAMPLES_BYTES = SAMPLE_COUNT * SAMPLE_BYTES };

/* The longest step of the clock of file times, and the same for times in whole seconds. */
enum { TICK_MSEC = 20, COARSE_TICK_MSEC = 2020 };

struct digest_job {
    const struct file_digests_options *options;
    struct file_digest *files; /* shared with the leaf; -EINPROGRESS: to be read */
    size_t count;
    uint64_t done, total;            /* bytes */
    const struct progress *progress; /* of the leaf */
    int cache;
};

struct digest_batch {
    struct file_digest *files[BATCH_FILES];
    int fds[BATCH_FILES];
    uint64_t sizes[BATCH_FILES], bytes;
    size_t count;
};

int file_find_regular(int root, const char *path, struct stat *ret_st)
{
    CLEANUP(close_fd) int fd = file_open_in_root(root, path, O_PATH, 0);

    if (fd < 0)
        return fd;
    return fstat(fd, ret_st) == 0 && S_ISREG(ret_st->st_mode) ? steal_fd(&fd) : -EINVAL;
}

int file_reopen(int handle)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", handle);
    /* O_NONBLOCK: another process may have a lease on the file. */
    int fd = open(link, O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    return fd < 0 ? -errno : fd;
}

uint64_t file_reading_bytes(enum file_reading reading, off_t size)
{
    return reading == FILE_READ_SAMPLES ? SAMPLES_BYTES : (uint64_t)size;
}

static bool is_remembered(const struct file_digest *file)
{
    return file->has_stamp && file->reading == FILE_READ_UNLESS_KNOWN &&
           file->st.st_size >= REMEMBERED_MINIMUM;
}

static void stamp_file(struct file_digest *file, int fd)
{
    file->has_stamp =
        file->reading != FILE_READ_ALWAYS && file_stamp(fd, file->path, &file->st, &file->stamp);
}

/* Returns how long another write may still give the file the times that it has now. */
static unsigned unsettled_msec(const struct stat *st)
{
    const unsigned tick = st->st_ctim.tv_nsec == 0 ? COARSE_TICK_MSEC : TICK_MSEC;
    struct timespec now;
    double age;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    age = ((double)now.tv_sec - (double)st->st_ctim.tv_sec) * 1e3 +
          (double)(now.tv_nsec - st->st_ctim.tv_nsec) / 1e6;
    /* The clock of a file server may be ahead of ours. */
    return age >= tick ? 0 : age < 0 ? tick : tick - (unsigned)age;
}

static bool is_still_unchanged(int fd, const struct stat *before)
{
    struct stat now;

    return fstat(fd, &now) == 0 && now.st_size == before->st_size &&
           memcmp(&now.st_mtim, &before->st_mtim, sizeof now.st_mtim) == 0 &&
           memcmp(&now.st_ctim, &before->st_ctim, sizeof now.st_ctim) == 0;
}

/* Opens the file anew, which makes a network file system ask its server for the status. */
static int open_digest_file(int root, struct file_digest *file)
{
    CLEANUP(close_fd) int handle = file_find_regular(root, file->path, &file->st);
    CLEANUP(close_fd) int fd = handle < 0 ? handle : file_reopen(handle);

    if (fd < 0)
        return fd;
    if (fstat(fd, &file->st) < 0)
        return -errno;
    stamp_file(file, fd);
    return steal_fd(&fd);
}

static int add_to_batch(struct digest_batch *batch, int root, struct file_digest *file)
{
    const int fd = open_digest_file(root, file);

    if (fd < 0)
        return fd;
    batch->files[batch->count] = file;
    batch->sizes[batch->count] = (uint64_t)file->st.st_size;
    batch->fds[batch->count++] = fd;
    batch->bytes += (uint64_t)file->st.st_size;
    return 0;
}

static void report_batch_progress(void *context, uint64_t done, uint64_t total)
{
    const struct digest_job *job = context;

    (void)total;
    progress_update(job->progress, job->done + done,
                    job->done + done > job->total ? job->done + done : job->total);
}

static int hash_files(struct digest_job *job, const int *fds, const uint64_t *sizes, size_t count,
                      struct digest *ret_checksums)
{
    const struct progress progress = {.update = report_batch_progress, .context = job};
    struct copy_files files = {.fds = fds};
    const struct copy_endpoint source = copy_source_files(&files);
    CLEANUP(error_done) struct error failure = ERROR_INIT;

    return digest_objects(&source, sizes, count, NULL, 0, &progress, ret_checksums, &failure);
}

static void read_batch(struct digest_job *job, struct digest_batch *batch)
{
    struct digest checksums[BATCH_FILES] = {0};
    unsigned wait = 0;
    int all;

    /* After this wait, each write changes the times, so equal times afterwards are a proof. */
    for (size_t i = 0; i < batch->count; i++) {
        const unsigned own = unsettled_msec(&batch->files[i]->st);

        wait = own > wait ? own : wait;
    }
    clock_sleep_msec(wait);
    all = hash_files(job, batch->fds, batch->sizes, batch->count, checksums);
    for (size_t i = 0; i < batch->count; i++) {
        struct file_digest *file = batch->files[i];

        /* One file that fails must not cost the others their checksums. */
        file->result = all == 0 || batch->count == 1
                           ? all
                           : hash_files(job, &batch->fds[i], &batch->sizes[i], 1, &checksums[i]);
        if (!is_still_unchanged(batch->fds[i], &file->st))
            file->result = -ESTALE;
        file->checksum = checksums[i];
        if (file->result == 0 && is_remembered(file))
            digest_cache_add(job->cache, &file->stamp, &file->checksum);
        close_fd(&batch->fds[i]);
    }
    job->done += batch->bytes;
    *batch = (struct digest_batch){0};
}

/* The first sample is the start of the file, and the last one is its end. */
static int read_samples(struct digest_job *job, struct file_digest *file)
{
    CLEANUP(close_fd) int fd = open_digest_file(job->options->root, file);
    CLEANUP(free_ptr) char *samples = allocate(SAMPLES_BYTES);
    const off_t last = file->st.st_size - SAMPLE_BYTES;

    if (fd < 0)
        return fd;
    if (last < 0)
        return -ESTALE;
    clock_sleep_msec(unsettled_msec(&file->st));
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM);
    for (off_t i = 0; i < SAMPLE_COUNT; i++) {
        const off_t offset = i == SAMPLE_COUNT - 1 ? last : i * (last / (SAMPLE_COUNT - 1));
        int r = file_read_at(fd, samples + i * SAMPLE_BYTES, SAMPLE_BYTES, (uint64_t)offset);

        if (r < 0)
            return r == -ENODATA ? -ESTALE : r;
        job->done += SAMPLE_BYTES;
        report_batch_progress(job, 0, 0);
    }
    return is_still_unchanged(fd, &file->st) ? digest_bytes(samples, SAMPLES_BYTES, &file->checksum)
                                             : -ESTALE;
}

static int read_unknown_files(void *context, const struct progress *progress, struct error *error)
{
    struct digest_job *job = context;
    struct digest_batch batch = {0};

    (void)error;
    job->progress = progress;
    for (size_t i = 0; i < job->count; i++) {
        struct file_digest *file = &job->files[i];

        if (file->result == -EINPROGRESS)
            file->result = file->reading == FILE_READ_SAMPLES
                               ? read_samples(job, file)
                               : add_to_batch(&batch, job->options->root, file);
        if (batch.count == BATCH_FILES || batch.bytes >= BATCH_BYTES)
            read_batch(job, &batch);
    }
    if (batch.count > 0)
        read_batch(job, &batch);
    return 0;
}

static int run_digest_job(struct digest_job *job, struct file_digests *list, struct error *error)
{
    const size_t size = list->count * sizeof *list->files;
    struct helper *helper = NULL;
    int r;

    job->count = list->count;
    job->files = helper_memory(size);
    if (!job->files)
        return error_set(error, "out-of-memory", ENOMEM, "Can't read %zu files", list->count);
    memcpy(job->files, list->files, size);
    r = helper_start(read_unknown_files, job, HELPER_REPORTS, &helper, error);
    if (r == 0) {
        helper_require_progress(helper, "Reading the files of the workload",
                                job->options->stall_seconds);
        r = helper_finish(helper, job->options->progress, error);
    }
    helper_free(helper);
    if (r == 0)
        memcpy(list->files, job->files, size);
    helper_memory_free(job->files, size);
    return r;
}

static int recall_file(struct file_digest *file, int root, int cache)
{
    CLEANUP(close_fd) int fd = file_find_regular(root, file->path, &file->st);

    if (fd < 0)
        return fd;
    stamp_file(file, fd);
    return is_remembered(file) && digest_cache_find(cache, &file->stamp, &file->checksum)
               ? 0
               : -EINPROGRESS;
}

int file_digests_read(struct file_digests *list, const struct file_digests_options *options,
                      struct error *error)
{
    /* Numbers of devices are valid until the machine restarts, as that directory is. */
    const char *directory = options->cache ? options->cache : installation_run_directory();
    CLEANUP(close_fd) int cache = list->count ? digest_cache_open(directory, false) : -1;
    struct digest_job job = {.options = options};
    bool reads = false, remembers = false;

    for (size_t i = 0; i < list->count; i++) {
        struct file_digest *file = &list->files[i];

        file->result = recall_file(file, options->root, cache);
        if (file->result != -EINPROGRESS)
            continue;
        reads = true;
        remembers |= is_remembered(file);
        job.total += file_reading_bytes(file->reading, file->st.st_size);
    }
    if (cache < 0 && remembers)
        cache = digest_cache_open(directory, true);
    job.cache = cache;
    return reads ? run_digest_job(&job, list, error) : 0;
}

int file_digests_add(struct file_digests *list, const char *path, enum file_reading reading,
                     struct error *error)
{
    if (ARRAY_GROW(list->files, list->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't list the files of the workload");
    list->files[list->count++] =
        (struct file_digest){.path = text_copy(path), .reading = reading, .result = -EINPROGRESS};
    return 0;
}

void file_digests_done(struct file_digests *list)
{
    for (size_t i = 0; i < list->count; i++)
        free(list->files[i].path);
    free(list->files);
    *list = (struct file_digests){0};
}
