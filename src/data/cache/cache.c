/* SPDX-License-Identifier: Apache-2.0 */
/* The settings and the directory of the cache, and why it may not be used. */
#include "data/cache/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/mount.h"
#include "base/basic/quantity.h"
#include "base/basic/text.h"
#include "data/cache/private.h"
#include "data/copy/helper.h"

int cache_options_read(const char *option, const char *state, struct cache_options *ret_options,
                       struct error *error)
{
    const char *directory = option && *option ? option : getenv("STASIS_CACHE");
    const char *size = getenv("STASIS_CACHE_SIZE");
    const bool limited = size && *size;
    uint64_t quota = 0;

    if (limited && bytes_parse(size, &quota) < 0)
        return error_set(error, "store-setting", EINVAL,
                         "STASIS_CACHE_SIZE can't be '%s'; it must be a size, such as 200GiB",
                         size);
    if (text_equal(directory, "none") || (limited && quota == 0))
        *ret_options = (struct cache_options){0};
    else if (directory && *directory)
        *ret_options = (struct cache_options){.directory = directory, .quota = quota};
    else
        *ret_options = (struct cache_options){.state = state, .quota = quota};
    return 0;
}

static struct cache *allocate_cache(void)
{
    struct cache_status *status = helper_memory(sizeof *status);
    struct cache *cache;

    if (!status)
        return NULL;
    cache = allocate(sizeof *cache);
    *cache = (struct cache){
        .status = status, .lock = PTHREAD_MUTEX_INITIALIZER, .root = -1, .folder = -1, .added = -1};
    return cache;
}

struct cache *cache_open(const struct cache_options *options, const char *store_url)
{
    struct cache *cache = options->directory || options->state ? allocate_cache() : NULL;
    struct sha256 digest;

    if (!cache)
        return NULL;
    digest = sha256_of(store_url, strlen(store_url));
    cache->directory = options->directory ? text_copy(options->directory)
                                          : text_format("%s/.cache", options->state);
    cache->name = text_format(CACHE_FOLDER_PREFIX "%.32s", sha256_to_hex(&digest).text);
    cache->quota = options->quota;
    return cache;
}

struct cache *cache_open_temporary(uint64_t bytes)
{
    CLEANUP(close_fd)
    int folder = mount_make_tmpfs("stasis", "25%", "700",
                                  MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC);
    struct cache *cache = folder < 0 ? NULL : allocate_cache();

    if (!cache)
        return NULL;
    cache->opener = getpid();
    cache->folder = steal_fd(&folder);
    cache->status->allowance = (int64_t)bytes;
    return cache;
}

void cache_limit_temporary(struct cache *cache, uint64_t bytes)
{
    if (cache && !cache->directory && cache->status->allowance > (int64_t)bytes)
        cache->status->allowance = (int64_t)bytes;
}

void cache_free(struct cache *cache)
{
    if (!cache)
        return;
    close_fd(&cache->added);
    close_fd(&cache->folder);
    close_fd(&cache->root);
    helper_memory_free(cache->status, sizeof *cache->status);
    free(cache->directory);
    free(cache->name);
    free(cache);
}

const char *cache_directory(const struct cache *cache)
{
    return cache ? cache->directory : NULL;
}

void cache_accept_slowness(struct cache *cache)
{
    if (cache)
        cache->accepts_slowness = true;
}

void cache_spare_disk(struct cache *cache)
{
    if (cache)
        cache->spares_disk = true;
}

/* Users who can write there could read the memory of workloads, or exchange it: restores check
 * cached shards only with checksums that an attacker can match. */
static int open_private_directory(int parent, const char *path, int flags)
{
    CLEANUP(close_fd) int fd = openat(parent, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0)
        return -errno;
    return st.st_uid != geteuid() || st.st_mode & (S_IWGRP | S_IWOTH) ? -EPERM : steal_fd(&fd);
}

int cache_open_root(const struct cache *cache)
{
    return open_private_directory(AT_FDCWD, cache->directory, 0);
}

static void open_cache_folder(struct cache *cache)
{
    int created = directory_create_all(cache->directory, 0700);

    cache->opener = getpid();
    cache->folder = cache->root = cache_open_root(cache);
    if (cache->root >= 0) {
        created = mkdirat(cache->root, cache->name, 0700) < 0 ? -errno : 0;
        cache->folder = open_private_directory(cache->root, cache->name, O_NOFOLLOW);
    }
    if (cache->folder == -EPERM)
        cache_give_up(cache, CACHE_UNSAFE, 0);
    else if (cache->folder < 0)
        cache_give_up(cache, CACHE_FAILED,
                      cache->folder == -ENOENT && created < 0 ? created : cache->folder);
}

int cache_folder(struct cache *cache)
{
    if (!cache)
        return -ENOENT;
    (void)pthread_mutex_lock(&cache->lock);
    if (!cache->opener)
        open_cache_folder(cache);
    (void)pthread_mutex_unlock(&cache->lock);
    return cache->folder;
}

void cache_forget_inherited(struct cache *cache)
{
    if (!cache)
        return;
    (void)pthread_mutex_lock(&cache->lock);
    if (cache->opener != getpid()) {
        cache->opener = 0;
        cache->root = cache->folder = cache->added = -1;
    }
    (void)pthread_mutex_unlock(&cache->lock);
}

void cache_give_up(struct cache *cache, enum cache_trouble trouble, int number)
{
    if (atomic_load(&cache->status->trouble) >= (int)trouble)
        return;
    atomic_store(&cache->status->number, abs(number));
    atomic_store(&cache->status->trouble, trouble);
}

void cache_miss_pack(struct cache *cache)
{
    if (cache)
        atomic_store(&cache->status->missed, true);
}

#define RAISE_QUOTA "Raise the quota (STASIS_CACHE_SIZE, or storage.cache.size of the chart)"

static char *describe_shortage(const struct cache_status *status)
{
    const struct cache_shortage *shortage = &status->shortage;
    CLEANUP(free_ptr)
    char *needed = text_bytes(shortage->needed), *in_use = text_bytes(shortage->in_use);
    CLEANUP(free_ptr) char *quota = text_bytes(shortage->quota), *left = text_bytes(shortage->free);
    CLEANUP(free_ptr) char *reserve = text_bytes(shortage->reserve);

    if (status->number)
        return text_format("%s. Free space on its disk", strerror(status->number));
    if (shortage->reserve)
        return text_format(
            "it leaves %s of its disk free, and only %s are free for the next %s. Free space, or "
            "move it to another disk (STASIS_CACHE, or storage.cache.hostPath of the chart)",
            reserve, left, needed);
    if (shortage->needed > shortage->quota)
        return text_format("its quota is %s, and one part has %s. " RAISE_QUOTA, quota, needed);
    return text_format(
        "its quota is %s, of which %s are in use by this and other operations or pinned, "
        "and the next part has %s. " RAISE_QUOTA,
        quota, in_use, needed);
}

static char *describe_full_cache(const struct cache *cache)
{
    CLEANUP(free_ptr) char *reason = describe_shortage(cache->status);

    return text_format("The cache '%s' has no room for the whole snapshot: %s",
                       cache_directory(cache), reason);
}

char *cache_problem(const struct cache *cache)
{
    const char *directory = cache_directory(cache);

    switch (directory ? atomic_load(&cache->status->trouble) : CACHE_FINE) {
    case CACHE_FULL:
        return describe_full_cache(cache);
    case CACHE_SLOW:
        return text_format("The cache '%s' is slower than the store, and was not filled further",
                           directory);
    case CACHE_FAILED:
        return text_format("Can't write to the cache '%s': %s", directory,
                           strerror(atomic_load(&cache->status->number)));
    case CACHE_UNSAFE:
        return text_format("The cache '%s' is not used, because another user can write to it",
                           directory);
    default:
        return directory && atomic_load(&cache->status->missed)
                   ? text_format("The cache '%s' has not kept up with the store", directory)
                   : NULL;
    }
}

void cache_report(struct cache *cache, struct reporter *reporter)
{
    CLEANUP(free_ptr) char *problem = cache_problem(cache);

    if (problem && !atomic_exchange(&cache->status->reported, true))
        reporter_notef(reporter, "%s [cache-incomplete]", problem);
}
