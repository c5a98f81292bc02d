/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the cache within its limits. An entry gets all its space when it is created, so only that
 * step has to look at them.
 *
 * The file `lock` in the directory has the size of all entries. That is an estimate, which each
 * eviction corrects. Its byte 0 is locked while entries are created or removed. Each object also
 * has two bytes far behind the end, which follow from its name. Running operations have a shared
 * lock on the first one, and pins on the second. So one descriptor protects a whole snapshot.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "data/cache/private.h"

#define LOCK_FILE "lock"
#define RESERVE_MAXIMUM (UINT64_C(4) << 30)

enum {
    QUOTA_PERCENT = 10,
    RESERVE_PERCENT = 5,
    POD_RESERVE_PERCENT = 16,
    LOCK_SECONDS = 10,
    LOCK_PAUSE_MSEC = 2,
    EVICTION_SURPLUS = 1 << 30, /* at most; it spares the next entries a search */
};

struct found_entry {
    char *path; /* in the directory */
    struct sha256 digest;
    uint64_t bytes;
    struct timespec used;
    bool is_ours; /* of this store */
};

/* The whole directory, while its lock is taken. */
struct cache_space {
    const struct cache *cache;
    int root, lock;
    bool dry_run;
    uint64_t bytes; /* of all entries */
    uint64_t freed;
    struct found_entry *entries;
    size_t count;
};

static int lock_bytes(int fd, short type, off_t start, off_t length)
{
    struct flock lock = {.l_type = type, .l_whence = SEEK_SET, .l_start = start, .l_len = length};

    return fcntl(fd, F_OFD_SETLK, &lock) < 0 ? -errno : 0;
}

static off_t locate_object_bytes(const struct sha256 *digest)
{
    uint64_t number;

    memcpy(&number, digest->bytes, sizeof number);
    return (off_t)(number >> 3) * 2 + 2;
}

static int open_lock_file(int root)
{
    int fd = openat(root, LOCK_FILE, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);

    return fd < 0 ? -errno : fd;
}

int cache_open_protection(struct cache *cache)
{
    return cache_folder(cache) < 0 || !cache->directory ? -ENOENT : open_lock_file(cache->root);
}

void cache_protect_object(const struct cache *cache, int protection, const struct object *object,
                          bool pinned)
{
    /* The other date shows whether claimants make progress. */
    static const struct timespec access_only[] = {{.tv_nsec = UTIME_NOW}, {.tv_nsec = UTIME_OMIT}};

    /* This fails while the object is being evicted. It is fetched again then. */
    (void)lock_bytes(protection, F_RDLCK, locate_object_bytes(&object->digest) + pinned, 1);
    (void)utimensat(cache->folder, sha256_to_hex(&object->digest).text, access_only,
                    AT_SYMLINK_NOFOLLOW);
}

int cache_protect(struct cache *cache, const struct snapshot_objects *objects, bool pinned)
{
    int fd = cache_open_protection(cache);

    if (fd < 0)
        return fd;
    for (size_t i = 0; i < objects->pack_count; i++)
        cache_protect_object(cache, fd, &objects->packs[i], pinned);
    cache_protect_object(cache, fd, &objects->chunks, pinned);
    cache_protect_object(cache, fd, &objects->manifest, pinned);
    return fd;
}

static uint64_t choose_quota(const struct cache *cache, const struct statvfs *fs)
{
    return cache->quota ? cache->quota : fs->f_blocks * fs->f_frsize / 100 * QUOTA_PERCENT;
}

uint64_t cache_quota(const struct cache *cache)
{
    CLEANUP(free_ptr) char *path = text_copy_or_null(cache_directory(cache));
    struct statvfs fs = {0};

    if (!path)
        return 0;
    while (statvfs(*path ? path : "/", &fs) < 0 && *path) {
        char *slash = strrchr(path, '/');

        *(slash ? slash : path) = 0;
    }
    return choose_quota(cache, &fs);
}

uint64_t cache_reserve(uint64_t file_system_bytes)
{
    const char *cluster = getenv("KUBERNETES_SERVICE_HOST"); /* the kubelet sets it in every pod */

    if (cluster && *cluster)
        return file_system_bytes / 100 * POD_RESERVE_PERCENT;
    return MIN(file_system_bytes / 100 * RESERVE_PERCENT, RESERVE_MAXIMUM);
}

static uint64_t choose_reserve(const struct statvfs *fs)
{
    return cache_reserve(fs->f_blocks * fs->f_frsize);
}

/* Returns the most that all entries together may have now. */
static uint64_t compute_space_limit(const struct cache_space *space)
{
    struct statvfs fs;
    uint64_t usable, reserve;

    if (fstatvfs(space->root, &fs) < 0 || fs.f_blocks == 0)
        return space->cache->quota;
    usable = space->bytes + fs.f_bavail * fs.f_frsize;
    reserve = choose_reserve(&fs);
    return MIN(choose_quota(space->cache, &fs), usable > reserve ? usable - reserve : 0);
}

static int compare_dates(struct timespec a, struct timespec b)
{
    if (a.tv_sec != b.tv_sec)
        return a.tv_sec < b.tv_sec ? -1 : 1;
    return (a.tv_nsec > b.tv_nsec) - (a.tv_nsec < b.tv_nsec);
}

static int compare_last_uses(const void *a, const void *b)
{
    return compare_dates(((const struct found_entry *)a)->used,
                         ((const struct found_entry *)b)->used);
}

static void find_folder_entries(struct cache_space *space, const char *name)
{
    CLEANUP(close_fd)
    int folder = openat(space->root, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (folder < 0 || name_list_read(folder, &list) < 0)
        return;
    for (size_t i = 0; i < list.count; i++) {
        struct found_entry entry = {.is_ours = text_equal(name, space->cache->name)};
        struct stat st;

        if (sha256_from_hex(list.names[i], &entry.digest) < 0 ||
            fstatat(folder, list.names[i], &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode) ||
            ARRAY_GROW(space->entries, space->count) < 0)
            continue;
        entry.path = text_format("%s/%s", name, list.names[i]);
        entry.bytes = (uint64_t)st.st_size;
        entry.used = compare_dates(st.st_atim, st.st_mtim) > 0 ? st.st_atim : st.st_mtim;
        space->entries[space->count++] = entry;
        space->bytes += entry.bytes;
    }
}

/* Lists the entries of all stores, the least recently used first. Ignores other files. */
static void find_all_entries(struct cache_space *space)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    space->bytes = 0;
    if (name_list_read(space->root, &list) < 0)
        return;
    for (size_t i = 0; i < list.count; i++) {
        if (text_starts_with(list.names[i], CACHE_FOLDER_PREFIX))
            find_folder_entries(space, list.names[i]);
    }
    if (space->count > 0)
        qsort(space->entries, space->count, sizeof *space->entries, compare_last_uses);
}

static void remove_unless_protected(struct cache_space *space, struct found_entry *entry,
                                    bool obeys_pins)
{
    const off_t start = locate_object_bytes(&entry->digest);

    if (!entry->path || lock_bytes(space->lock, F_WRLCK, start, 1 + obeys_pins) < 0)
        return;
    if (space->dry_run || unlinkat(space->root, entry->path, 0) == 0) {
        space->bytes -= entry->bytes;
        space->freed += entry->bytes;
        free(STEAL_PTR(entry->path));
    }
    (void)lock_bytes(space->lock, F_UNLCK, start, 2);
}

static void evict_down_to(struct cache_space *space, uint64_t bytes)
{
    for (size_t i = 0; i < space->count && space->bytes > bytes; i++)
        remove_unless_protected(space, &space->entries[i], true);
}

/* -ETIMEDOUT: the owner of the lock is stopped, or the disk hangs. */
static int cache_space_lock(struct cache_space *space)
{
    const uint64_t begun = clock_now_usec();
    int r = space->lock = open_lock_file(space->root);

    if (r < 0)
        return r;
    while ((r = lock_bytes(space->lock, F_WRLCK, 0, 1)) == -EAGAIN || r == -EACCES) {
        if (clock_seconds_since(begun) > LOCK_SECONDS)
            return -ETIMEDOUT;
        clock_sleep_msec(LOCK_PAUSE_MSEC);
    }
    return r;
}

static void save_space_estimate(const struct cache_space *space)
{
    (void)!pwrite(space->lock, &space->bytes, sizeof space->bytes, 0);
}

static void cache_space_done(struct cache_space *space)
{
    for (size_t i = 0; i < space->count; i++)
        free(space->entries[i].path);
    free(space->entries);
    close_fd(&space->lock);
}

static bool make_room_for(struct cache_space *space, uint64_t bytes)
{
    uint64_t limit;

    if (pread(space->lock, &space->bytes, sizeof space->bytes, 0) == sizeof space->bytes &&
        space->bytes <= INT64_MAX && space->bytes + bytes <= compute_space_limit(space))
        return true;
    find_all_entries(space);
    limit = compute_space_limit(space);
    if (bytes > limit)
        evict_down_to(space, limit);
    else if (space->bytes + bytes > limit)
        evict_down_to(space, limit - bytes - MIN((limit - bytes) / 32, EVICTION_SURPLUS));
    return space->bytes + bytes <= limit;
}

/* With all its blocks the file is in one piece on the disk, in whatever order it is filled. */
static int create_allocated_file(int folder, const char *name, uint64_t bytes)
{
    CLEANUP(close_fd) int fd = openat(folder, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int r;

    if (fd < 0)
        return -errno;
    do
        r = fallocate(fd, 0, 0, (off_t)bytes);
    while (r < 0 && errno == EINTR);
    if (r == 0 || (errno == EOPNOTSUPP && ftruncate(fd, (off_t)bytes) == 0))
        return steal_fd(&fd);
    r = -errno;
    (void)unlinkat(folder, name, 0);
    return r;
}

/* make_room_for() has evicted all that is not in use, unless the entry alone is too large. */
static void record_shortage(struct cache *cache, const struct cache_space *space, uint64_t bytes)
{
    struct cache_shortage *shortage = &cache->status->shortage;
    struct statvfs fs = {0};
    uint64_t quota;

    (void)fstatvfs(space->root, &fs);
    quota = choose_quota(cache, &fs);
    atomic_store(&shortage->needed, bytes);
    atomic_store(&shortage->in_use, space->bytes);
    atomic_store(&shortage->quota, quota);
    atomic_store(&shortage->free, fs.f_bavail * fs.f_frsize);
    atomic_store(&shortage->reserve, compute_space_limit(space) < quota ? choose_reserve(&fs) : 0);
    cache_give_up(cache, CACHE_FULL, 0);
}

static int create_within_limits(struct cache *cache, const char *name, uint64_t bytes)
{
    CLEANUP(cache_space_done) struct cache_space space = {.cache = cache, .root = cache->root};
    int fd = cache_space_lock(&space);

    if (fd < 0)
        return fd;
    /* Another reader may have created it meanwhile. */
    fd = openat(cache->folder, name, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0)
        return fd;
    if (make_room_for(&space, bytes)) {
        fd = create_allocated_file(cache->folder, name, bytes);
    } else {
        record_shortage(cache, &space, bytes);
        fd = -ENOSPC;
    }
    space.bytes += fd < 0 ? 0 : bytes;
    save_space_estimate(&space);
    return fd;
}

int cache_create_file(struct cache *cache, const struct object *object)
{
    const struct sha256_hex name = sha256_to_hex(&object->digest);
    int fd;

    if (atomic_load(&cache->status->trouble) != CACHE_FINE)
        return -ENOSPC;
    if (!cache->directory) {
        fd = openat(cache->folder, name.text, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        return fd < 0 ? -errno : fd;
    }
    fd = create_within_limits(cache, name.text, cache_file_bytes(object));
    if (fd == -ENOSPC || fd == -EDQUOT)
        cache_give_up(cache, CACHE_FULL, fd);
    else if (fd < 0)
        cache_give_up(cache, fd == -ETIMEDOUT ? CACHE_SLOW : CACHE_FAILED, fd);
    return fd;
}

uint64_t cache_trim(struct cache *cache, const struct cache_trim *trim)
{
    CLEANUP(close_fd) int root = cache ? cache_open_root(cache) : -1;
    CLEANUP(cache_space_done)
    struct cache_space space = {.cache = cache, .root = root, .lock = -1, .dry_run = trim->dry_run};
    uint64_t limit;

    if (root < 0 || faccessat(root, LOCK_FILE, F_OK, 0) < 0 || cache_space_lock(&space) < 0)
        return 0;
    find_all_entries(&space);
    limit = compute_space_limit(&space);
    for (size_t i = 0; trim->is_needed && i < space.count; i++) {
        if (space.entries[i].is_ours && !trim->is_needed(trim->context, &space.entries[i].digest))
            remove_unless_protected(&space, &space.entries[i], false);
    }
    evict_down_to(&space, limit);
    if (!trim->dry_run)
        save_space_estimate(&space);
    return space.freed;
}
