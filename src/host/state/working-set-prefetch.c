/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files are cut into blocks, and two groups of threads go through them. Many *scouts* read one
 * page of each block. That costs a disk little, and makes a streamed image fetch the whole block. A
 * few *readers* read the rest, so that the snapshot's own reads never wait behind a long queue.
 *
 * Each file is opened only once. Unless its FUSE daemon asks otherwise (FOPEN_KEEP_CACHE), every
 * open(2) drops all cached pages of a file, also those that the restored program has mapped.
 */
#include "host/state/working-set-prefetch.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/leaf.h"
#include "base/basic/page.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/copy/helper.h"
#include "data/copy/thread-pool.h"
#include "host/files/impersonation.h"
#include "host/state/file-digests.h"
#include "host/state/working-set.h"

enum {
    GRAINS = 64,                              /* of a block: one bit for each */
    BLOCK_BYTES = GRAINS * WORKING_SET_GRAIN, /* 4 MiB, as the chunks of eStargz and SOCI */
    BLOCKS_MAXIMUM = 1 << 18,
    SCOUTED_BLOCKS = WORKING_SET_FILES_MAXIMUM, /* further ones are of a few huge files */
    THREADS = 64,
    TASKS_SHARE = 32, /* of those that the control group still permits, which the copy needs */
    READERS = 8,
    READ_GRAINS = 8, /* at once */
};

struct file_block {
    uint32_t file; /* its index in the list */
    uint32_t rank; /* among the blocks of its file */
    uint64_t offset;
    uint64_t grains; /* that are in the working set */
};

/* What the threads share of a file of the list. */
struct prefetched_file {
    pthread_mutex_t lock; /* for all members */
    int fd;               /* open from its first block until the readers have ended its last */
    uint64_t size;
    size_t blocks_left;
    bool is_on_root_mount;
};

/* In shared memory. A file is its index plus 1 here, and is one of the root's mount. */
struct prefetch_status {
    atomic_uint_least64_t progress_usec; /* when a thread last ended a block */
    atomic_uint pending[THREADS];
    atomic_uint failed;
    atomic_int number;
    atomic_int program; /* the process for which it continues; 0: the restore still runs */
};

struct file_prefetch {
    const json_t *list;
    struct prefetch_status *status;
    struct leaf leaf;

    /* Only in the leaf: */
    int root;
    const struct credentials *creator;
    uint64_t root_mount;
    struct prefetched_file *files; /* as in the list */
    struct file_block *blocks;
    size_t count;
    atomic_size_t next_read, next_scouted;
};

/* A block of a file that is open and mapped. */
struct open_block {
    int fd;
    char *memory;
    size_t length;
    uint64_t missing;     /* grains that are wanted, and not cached as a whole */
    size_t first_missing; /* the offset of a page in the block */
};

/* The bits from `first` up to `end`, which is larger. */
static uint64_t grain_bits(uint64_t first, uint64_t end)
{
    return UINT64_MAX >> (GRAINS - (end - first)) << first;
}

static void add_blocks_of_range(struct file_prefetch *prefetch, uint32_t file, const json_t *range)
{
    const json_int_t start = json_integer_value(json_array_get(range, 0));
    const json_int_t length = json_integer_value(json_array_get(range, 1));
    uint64_t grain, end;

    if (start < 0 || length <= 0 || length > INT64_MAX - BLOCK_BYTES - start)
        return;
    end = howmany((uint64_t)(start + length), WORKING_SET_GRAIN);
    for (grain = (uint64_t)start / WORKING_SET_GRAIN; grain < end;) {
        const uint64_t first = grain - grain % GRAINS, next = MIN(first + GRAINS, end);
        const struct file_block *last =
            prefetch->count > 0 ? &prefetch->blocks[prefetch->count - 1] : NULL;
        const bool same_file = last && last->file == file;
        const struct file_block block = {file, same_file ? last->rank + 1 : 0,
                                         first * WORKING_SET_GRAIN, 0};

        if (!same_file || last->offset != block.offset) {
            if (prefetch->count == BLOCKS_MAXIMUM ||
                ARRAY_GROW(prefetch->blocks, prefetch->count) < 0)
                return;
            prefetch->blocks[prefetch->count++] = block;
        }
        prefetch->blocks[prefetch->count - 1].grains |= grain_bits(grain - first, next - first);
        grain = next;
    }
}

static int compare_block_ranks(const void *left, const void *right)
{
    const struct file_block *a = left, *b = right;

    if (a->rank != b->rank)
        return a->rank < b->rank ? -1 : 1;
    return (a->file > b->file) - (a->file < b->file);
}

/* The first blocks of all files come first, because CRIU opens each file before it maps any. So a
 * huge file is also the one that is cut short if memory is scarce. */
static void plan_blocks(struct file_prefetch *prefetch)
{
    const size_t files = MIN(json_array_size(prefetch->list), (size_t)WORKING_SET_FILES_MAXIMUM);
    uint64_t grains_left = memory_usable() / 2 / WORKING_SET_GRAIN;

    for (uint32_t file = 0; file < files; file++) {
        const json_t *ranges = json_object_get(json_array_get(prefetch->list, file), "ranges");

        for (size_t i = 0; i < json_array_size(ranges); i++)
            add_blocks_of_range(prefetch, file, json_array_get(ranges, i));
    }
    if (prefetch->count > 0)
        qsort(prefetch->blocks, prefetch->count, sizeof *prefetch->blocks, compare_block_ranks);
    for (size_t i = 0; i < prefetch->count; i++) {
        const uint64_t grains = (uint64_t)__builtin_popcountll(prefetch->blocks[i].grains);

        if (grains > grains_left)
            prefetch->count = i;
        else
            grains_left -= grains;
    }
    prefetch->files = allocate(files * sizeof *prefetch->files);
    for (size_t file = 0; file < files; file++)
        prefetch->files[file] =
            (struct prefetched_file){.lock = PTHREAD_MUTEX_INITIALIZER, .fd = -1};
    for (size_t i = 0; i < prefetch->count; i++)
        prefetch->files[prefetch->blocks[i].file].blocks_left++;
}

static char *read_listed_path(const json_t *list, size_t file)
{
    return json_read_name(json_object_get(json_array_get(list, file), "path"));
}

/* Returns 0 if it is not known. */
static uint64_t find_mount_id(int fd)
{
    struct statx st;

    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &st) < 0)
        return 0;
    return st.stx_mask & STATX_MNT_ID ? st.stx_mnt_id : 0;
}

static void open_block_done(struct open_block *open)
{
    if (open->memory)
        (void)munmap(open->memory, open->length);
    close_fd(&open->fd);
}

/* What can't be mapped, as the files of /proc and /sys, is never read. */
static int find_missing_grains(const struct file_block *block, struct open_block *open)
{
    unsigned char cached[BLOCK_BYTES / PAGE];
    void *memory = mmap(NULL, open->length, PROT_READ, MAP_PRIVATE, open->fd, (off_t)block->offset);

    if (memory == MAP_FAILED)
        return -errno;
    open->memory = memory;
    if (mincore(memory, open->length, cached) < 0)
        return -errno;
    for (size_t at = 0; at < open->length; at += PAGE) {
        const uint64_t grain = UINT64_C(1) << at / WORKING_SET_GRAIN;

        if (cached[at / PAGE] & 1 || !(block->grains & grain))
            continue;
        if (!open->missing)
            open->first_missing = at;
        open->missing |= grain;
    }
    return 0;
}

/* Once the program runs, even one open(2) on a FUSE volume could drop what it has read. */
static bool is_too_late_to_open(const struct file_prefetch *prefetch, int handle)
{
    struct statfs st;

    return prefetch->status->program != 0 && fstatfs(handle, &st) == 0 &&
           st.f_type == FUSE_SUPER_MAGIC;
}

/* Leaves `fd` closed if the file is gone. */
static int open_as_creator(const struct file_prefetch *prefetch, uint32_t index, unsigned thread)
{
    struct prefetched_file *file = &prefetch->files[index];
    CLEANUP(free_ptr) char *path = read_listed_path(prefetch->list, index);
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    CLEANUP(close_fd) int handle = -1;
    struct stat st;

    if (prefetch->creator &&
        impersonate_creator(&(struct rootfs_ids){0}, prefetch->creator, &impersonation) < 0)
        return 0;
    if (path && path[0] == '/')
        handle = file_find_regular(prefetch->root, path, &st);
    if (handle < 0 || st.st_size == 0)
        return 0;
    file->size = (uint64_t)st.st_size;
    file->is_on_root_mount = prefetch->root_mount && find_mount_id(handle) == prefetch->root_mount;
    if (file->is_on_root_mount)
        prefetch->status->pending[thread] = index + 1;
    else if (is_too_late_to_open(prefetch, handle))
        return 0;
    file->fd = file_reopen(handle);
    if (file->fd < 0)
        return file->fd;
    (void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_RANDOM);
    return 0;
}

/* Gives the block a duplicate of its file's descriptor, which a reader may close meanwhile. Leaves
 * `fd` closed if the file is gone, shorter, or already read. */
static int share_descriptor(const struct file_prefetch *prefetch, const struct file_block *block,
                            unsigned thread, struct open_block *open)
{
    struct prefetched_file *file = &prefetch->files[block->file];
    int r = 0;

    (void)pthread_mutex_lock(&file->lock);
    if (file->fd < 0 && file->blocks_left > 0)
        r = open_as_creator(prefetch, block->file, thread);
    if (file->fd >= 0 && file->size > block->offset) {
        if (file->is_on_root_mount)
            prefetch->status->pending[thread] = block->file + 1;
        open->length = MIN(file->size - block->offset, (uint64_t)BLOCK_BYTES);
        open->fd = fd_duplicate(file->fd, 0);
    }
    (void)pthread_mutex_unlock(&file->lock);
    return r;
}

static void count_block_as_read(const struct file_prefetch *prefetch,
                                const struct file_block *block)
{
    struct prefetched_file *file = &prefetch->files[block->file];

    (void)pthread_mutex_lock(&file->lock);
    if (--file->blocks_left == 0)
        close_fd(&file->fd);
    (void)pthread_mutex_unlock(&file->lock);
}

/* mincore(2) needs our own rights: to others, it reports every page as cached. */
static int open_file_block(const struct file_prefetch *prefetch, const struct file_block *block,
                           unsigned thread, struct open_block *open)
{
    const int r = share_descriptor(prefetch, block, thread, open);

    return r < 0 || open->fd < 0 ? r : find_missing_grains(block, open);
}

/* FUSE counts read(2) as work in the background, of which it permits about a dozen at once. A fault
 * without read-ahead has no such limit. The read is for Linux before 5.14, and for the errno. */
static int scout_block(const struct file_block *block, const struct open_block *open)
{
    char byte;

    if (madvise(open->memory, open->length, MADV_RANDOM) == 0 &&
        madvise(open->memory + open->first_missing, PAGE, MADV_POPULATE_READ) == 0)
        return 0;
    return pread(open->fd, &byte, 1, (off_t)(block->offset + open->first_missing)) < 0 ? -errno : 0;
}

/* Its files would keep a disk from being unmounted. */
static bool is_still_needed(const struct file_prefetch *prefetch)
{
    const pid_t program = prefetch->status->program;

    return program == 0 || kill(program, 0) == 0 || errno != ESRCH;
}

static int read_missing_grains(const struct file_prefetch *prefetch, const struct file_block *block,
                               const struct open_block *open, char *buffer)
{
    for (uint64_t left = open->missing; left && is_still_needed(prefetch);) {
        const uint64_t first = (uint64_t)__builtin_ctzll(left);
        uint64_t end = first + 1;

        while (end < MIN(first + READ_GRAINS, (uint64_t)GRAINS) && left >> end & 1)
            end++;
        if (pread(open->fd, buffer, (end - first) * WORKING_SET_GRAIN,
                  (off_t)(block->offset + first * WORKING_SET_GRAIN)) < 0)
            return -errno;
        left &= ~grain_bits(first, end);
    }
    return 0;
}

static void end_block(struct prefetch_status *status, unsigned thread, int result)
{
    const unsigned file = atomic_exchange(&status->pending[thread], 0);

    status->progress_usec = clock_now_usec();
    if (file && (result == -EIO || result == -ENOTCONN || result == -ETIMEDOUT) &&
        !status->failed) {
        status->number = -result;
        status->failed = file;
    }
}

static int prefetch_next_blocks(void *context, unsigned thread, const atomic_bool *stop,
                                struct error *error)
{
    struct file_prefetch *prefetch = context;
    const bool reads = thread < READERS;
    const size_t count = reads ? prefetch->count : MIN(prefetch->count, (size_t)SCOUTED_BLOCKS);
    CLEANUP(free_ptr)
    char *buffer = reads ? allocate((size_t)READ_GRAINS * WORKING_SET_GRAIN) : NULL;

    (void)stop;
    (void)error;
    for (size_t i; is_still_needed(prefetch) &&
                   (i = reads ? prefetch->next_read++ : prefetch->next_scouted++) < count;) {
        const struct file_block *block = &prefetch->blocks[i];
        CLEANUP(open_block_done) struct open_block open = {.fd = -1};
        int r = open_file_block(prefetch, block, thread, &open);

        if (r == 0 && open.missing)
            r = reads ? read_missing_grains(prefetch, block, &open, buffer)
                      : scout_block(block, &open);
        end_block(prefetch->status, thread, r);
        if (reads)
            count_block_as_read(prefetch, block);
    }
    return 0;
}

/* Returns the index of the first block that is not cached, or the number of blocks. */
static size_t skip_cached_blocks(const struct file_prefetch *prefetch)
{
    size_t i;

    for (i = 0; i < prefetch->count; i++) {
        CLEANUP(open_block_done) struct open_block open = {.fd = -1};

        end_block(prefetch->status, 0, open_file_block(prefetch, &prefetch->blocks[i], 0, &open));
        if (open.missing)
            break;
        count_block_as_read(prefetch, &prefetch->blocks[i]);
    }
    return i;
}

/* It may outlive the restore, so it keeps none of its locks, pipes and signal handling. Its own
 * socket stays open for has_prefetch_ended(). */
static int run_prefetch(int socket, void *context)
{
    struct file_prefetch *prefetch = context;
    size_t first, threads;

    fd_close_others(0, (const int[]){prefetch->root, socket}, 2);
    (void)signal(SIGTERM, SIG_DFL);
    (void)prctl(PR_SET_NAME, "stasis-prefetch");
    (void)!chdir("/");
    leaf_offer_to_oom_killer();
    prefetch->root_mount = find_mount_id(prefetch->root);
    plan_blocks(prefetch);
    first = skip_cached_blocks(prefetch);
    prefetch->next_read = first;
    prefetch->next_scouted = first + READERS;
    if (first == prefetch->count)
        return 0;
    threads = MIN(prefetch->count - first, cgroup_tasks_left(getpid()) / TASKS_SHARE);
    (void)parallel_run((unsigned)MIN(threads, (size_t)THREADS), prefetch_next_blocks, prefetch,
                       NULL);
    return 0;
}

struct file_prefetch *file_prefetch_start(const json_t *list, int root,
                                          const struct credentials *creator)
{
    struct file_prefetch *prefetch;

    if (json_array_size(list) == 0 || root < 0)
        return NULL;
    prefetch = allocate(sizeof *prefetch);
    prefetch->list = list;
    prefetch->root = root;
    prefetch->creator = creator;
    prefetch->leaf = LEAF_INIT;
    prefetch->status = helper_memory(sizeof *prefetch->status);
    if (prefetch->status) {
        prefetch->status->progress_usec = clock_now_usec();
        if (leaf_start(run_prefetch, prefetch, LEAF_OUTLIVES_PARENT, &prefetch->leaf, NULL) == 0)
            return prefetch;
    }
    file_prefetch_free(prefetch, 0);
    return NULL;
}

bool file_prefetch_await(struct file_prefetch *prefetch, int msec)
{
    if (!prefetch || prefetch->leaf.pid <= 0)
        return true;
    if (child_wait(prefetch->leaf.pid, msec, NULL) == -ETIMEDOUT)
        return false;
    prefetch->leaf.pid = -1;
    return true;
}

/* The OOM killer may have ended it in a read. Unlike wait(2), its socket shows that to any process.
 */
static bool has_prefetch_ended(const struct file_prefetch *prefetch)
{
    struct pollfd end = {.fd = prefetch->leaf.socket};

    return poll(&end, 1, 0) > 0 && end.revents & POLLHUP;
}

struct prefetch_trouble file_prefetch_find_trouble(const struct file_prefetch *prefetch,
                                                   unsigned seconds)
{
    const struct prefetch_status *status = prefetch ? prefetch->status : NULL;
    unsigned file = status ? status->failed : 0;

    if (file)
        return (struct prefetch_trouble){read_listed_path(prefetch->list, file - 1),
                                         status->number};
    if (!status || clock_now_usec() < status->progress_usec + (uint64_t)seconds * 1000000 ||
        has_prefetch_ended(prefetch))
        return (struct prefetch_trouble){0};
    for (size_t i = 0; i < THREADS && !file; i++)
        file = status->pending[i];
    return (struct prefetch_trouble){file ? read_listed_path(prefetch->list, file - 1) : NULL, 0};
}

void file_prefetch_free(struct file_prefetch *prefetch, pid_t program)
{
    if (!prefetch)
        return;
    if (prefetch->status)
        prefetch->status->program = program;
    if (!file_prefetch_await(prefetch, 0) && program == 0)
        leaf_abandon(&prefetch->leaf);
    close_fd(&prefetch->leaf.socket);
    helper_memory_free(prefetch->status, sizeof *prefetch->status);
    free(prefetch);
}
