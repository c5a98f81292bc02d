/* SPDX-License-Identifier: Apache-2.0 */
#include "data/cache/entry.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/uio.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "data/cache/private.h"

enum {
    LOG_STEP = 256,              /* records that are read at a time */
    LOG_BYTES_MAXIMUM = 4 << 20, /* an entry with a longer log takes nothing more */
    COPY_STEP = 8 << 20,
    SLOW_SECONDS = 1,
};

/* How long the writes of this thread have waited, since the first one. */
static _Thread_local struct {
    uint64_t begun_usec;
    double seconds;
} waited;

/* An empty one means nothing. */
struct log_record {
    uint64_t offset;
    uint32_t length;
    uint32_t present; /* 1, or 0 if the range is dropped */
};

static uint64_t locate_log(const struct object *object)
{
    return roundup(object->bytes, (uint64_t)CACHE_BLOCK);
}

uint64_t cache_file_bytes(const struct object *object)
{
    return locate_log(object) + sizeof(struct log_record);
}

static int open_entry_file(struct cache *cache, const struct object *object, int mode)
{
    int fd, folder = cache_folder(cache);

    if (folder < 0)
        return folder;
    fd = openat(folder, sha256_to_hex(&object->digest).text,
                mode | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

void cache_entry_refresh(struct cache_entry *entry)
{
    struct log_record records[LOG_STEP];
    size_t count;

    do {
        const ssize_t n = pread(entry->fd, records, sizeof records, (off_t)entry->log_end);

        count = n < 0 ? 0 : (size_t)n / sizeof *records;
        entry->log_end += count * sizeof *records;
        for (size_t i = 0; i < count; i++) {
            const struct log_record *record = &records[i];
            const struct byte_range range = {record->offset, record->offset + record->length};

            if (range.start < range.end && range.end <= entry->log &&
                range_set_change(&entry->present, range, record->present == 1) < 0)
                range_set_done(&entry->present);
        }
    } while (count == LOG_STEP);
}

static int append_record(const struct cache_entry *entry, uint64_t offset, uint64_t length,
                         bool present)
{
    struct log_record record = {offset, (uint32_t)length, present};
    const ssize_t n =
        pwritev2(entry->fd, &(struct iovec){&record, sizeof record}, 1, 0, RWF_APPEND);

    return n < 0 ? -errno : n == sizeof record ? 0 : -EIO;
}

/* Lets a file that was truncated end after a record. Unlike ftruncate(2), a write can't remove what
 * another reader has appended meanwhile. */
static void complete_entry_file(int fd, const struct object *object)
{
    struct stat st;
    uint64_t end;

    if (fstat(fd, &st) < 0)
        return;
    end = MAX(roundup((uint64_t)st.st_size, sizeof(struct log_record)), cache_file_bytes(object));
    if (end > (uint64_t)st.st_size)
        (void)file_write_at(fd, "", 1, end - 1);
}

static struct cache_entry load_entry(struct cache *cache, const struct object *object, int fd)
{
    struct cache_entry entry = {
        .cache = cache, .fd = fd, .log = locate_log(object), .log_end = locate_log(object)};

    cache_entry_refresh(&entry);
    return entry;
}

int cache_entry_find(struct cache *cache, const struct object *object,
                     struct cache_entry *ret_entry)
{
    const int fd = open_entry_file(cache, object, O_RDONLY);

    if (fd < 0)
        return fd;
    *ret_entry = load_entry(cache, object, fd);
    return 0;
}

int cache_entry_open(struct cache *cache, const struct object *object,
                     struct cache_entry *ret_entry)
{
    int fd = cache_folder(cache);
    bool writable;

    if (fd < 0)
        return fd;
    fd = open_entry_file(cache, object, O_RDWR);
    if (fd == -ENOENT && cache_pace_allows(cache, 0))
        fd = cache_create_file(cache, object);
    writable = fd >= 0;
    if (fd == -EROFS || fd == -EACCES)
        fd = open_entry_file(cache, object, O_RDONLY);
    if (fd < 0)
        return fd;
    if (writable)
        complete_entry_file(fd, object);
    *ret_entry = load_entry(cache, object, fd);
    ret_entry->writable = writable;
    return 0;
}

void cache_entry_close(struct cache_entry *entry)
{
    close_fd(&entry->fd);
    range_set_done(&entry->present);
}

bool cache_entry_has(const struct cache_entry *entry, uint64_t offset, uint64_t length)
{
    return range_set_has(&entry->present, (struct byte_range){offset, offset + length});
}

bool cache_entry_drop(struct cache_entry *entry, uint64_t offset, uint64_t length)
{
    const int r = append_record(entry, offset, length, false);

    if (r < 0)
        cache_give_up(entry->cache, CACHE_FAILED, entry->writable ? r : EROFS);
    cache_entry_refresh(entry);
    return r == 0;
}

/* --- claims --- */

static struct flock describe_lock(short type, uint64_t offset, uint64_t length)
{
    return (struct flock){
        .l_type = type, .l_whence = SEEK_SET, .l_start = (off_t)offset, .l_len = (off_t)length};
}

void cache_entry_touch(const struct cache_entry *entry)
{
    (void)futimens(entry->fd, NULL);
}

static bool claimants_make_progress(const struct cache_entry *entry)
{
    struct stat st;

    return fstat(entry->fd, &st) == 0 && llabs(time(NULL) - st.st_mtime) <= CACHE_CLAIM_SECONDS;
}

/* Returns false if another reader is working on the range. */
static bool lock_missing_range(struct cache_entry *entry, uint64_t offset, uint64_t length)
{
    struct flock lock = describe_lock(F_WRLCK, offset, length), other = lock;

    /* Unlike F_OFD_GETLK, this also finds the locks of the same descriptor. */
    if (fcntl(entry->fd, F_GETLK, &other) == 0 && other.l_type != F_UNLCK) {
        /* This is final, because the reader's own writes will look like progress. */
        entry->ignores_claims = entry->ignores_claims || !claimants_make_progress(entry);
        return entry->ignores_claims;
    }
    /* Nobody must see the lock together with the date of an earlier use. */
    cache_entry_touch(entry);
    return fcntl(entry->fd, F_OFD_SETLK, &lock) == 0 || (errno != EAGAIN && errno != EACCES);
}

static bool takes_more_bytes(const struct cache_entry *entry)
{
    return entry->writable && entry->log_end - entry->log < LOG_BYTES_MAXIMUM &&
           atomic_load(&entry->cache->status->trouble) <= CACHE_FULL;
}

/* A temporary cache is full after a number of bytes, wherever they are. */
static bool take_allowance(struct cache *cache, uint64_t length)
{
    return cache->directory || atomic_fetch_sub(&cache->status->allowance, (int64_t)length) > 0;
}

enum cache_claim cache_entry_claim(struct cache_entry *entry, uint64_t offset, uint64_t length,
                                   bool ahead)
{
    bool present;

    if (cache_entry_has(entry, offset, length))
        return CACHE_PRESENT;
    if (!entry->writable)
        cache_give_up(entry->cache, CACHE_FAILED, EROFS);
    if (!takes_more_bytes(entry))
        return CACHE_REFUSED;
    if ((ahead && cache_pace_defers(entry->cache, length)) ||
        !lock_missing_range(entry, offset, length))
        return CACHE_BUSY;
    /* Another reader may have finished between the two steps. */
    cache_entry_refresh(entry);
    present = cache_entry_has(entry, offset, length);
    if (!present && take_allowance(entry->cache, length) &&
        (!ahead || cache_pace_reserve(entry->cache, length)))
        return CACHE_CLAIMED;
    cache_entry_release(entry, offset, NULL, length, false);
    return present ? CACHE_PRESENT : CACHE_REFUSED;
}

/* --- writing --- */

struct thread_clocks {
    uint64_t usec;
    double working;
    long sleeps;
};

static struct thread_clocks read_thread_clocks(void)
{
    struct rusage usage = {0};

    (void)getrusage(RUSAGE_THREAD, &usage);
    return (struct thread_clocks){clock_now_usec(), clock_thread_seconds(), usage.ru_nvcsw};
}

/* A call that has only waited for a processor does not count. */
static double count_seconds_asleep(struct thread_clocks before)
{
    const struct thread_clocks now = read_thread_clocks();

    return now.sleeps == before.sleeps
               ? 0
               : (double)(now.usec - before.usec) / 1e6 - (now.working - before.working);
}

/* The pace can't foresee all that slows a writer down, such as a limit of its control group. An
 * operation should then rather run at the speed of the network. */
static void judge_write_speed(struct cache *cache, struct thread_clocks before)
{
    if (!waited.begun_usec)
        waited.begun_usec = before.usec;
    waited.seconds += count_seconds_asleep(before);
    if (!cache->accepts_slowness && waited.seconds > SLOW_SECONDS &&
        waited.seconds > clock_seconds_since(waited.begun_usec) / 2)
        cache_give_up(cache, CACHE_SLOW, 0);
}

void cache_entry_release(const struct cache_entry *entry, uint64_t offset, const void *data,
                         size_t length, bool ahead)
{
    struct flock lock = describe_lock(F_UNLCK, offset, length);

    if (data && takes_more_bytes(entry) && (ahead || cache_pace_allows(entry->cache, length))) {
        const struct thread_clocks before = read_thread_clocks();
        int r = file_write_at(entry->fd, data, length, offset);

        if (r == 0)
            r = append_record(entry, offset, length, true);
        if (r < 0)
            cache_give_up(entry->cache, CACHE_FAILED, r);
        else
            cache_pace_record(entry->cache, entry->fd, length);
        judge_write_speed(entry->cache, before);
    }
    if (ahead)
        cache_pace_unreserve(entry->cache, length);
    (void)fcntl(entry->fd, F_OFD_SETLK, &lock);
}

/* Some file systems share the blocks instead of copying them. Different ones need sendfile(2). */
static int copy_segment(const struct cache_entry *entry, const struct transfer_segment *segment,
                        uint64_t offset)
{
    const off_t end = (off_t)(segment->offset + segment->length);

    if (lseek(entry->fd, (off_t)offset, SEEK_SET) < 0)
        return -errno;
    for (off_t from = (off_t)segment->offset; from < end && takes_more_bytes(entry);) {
        const struct thread_clocks before = read_thread_clocks();
        const size_t length = (size_t)MIN(end - from, COPY_STEP);
        ssize_t n = copy_file_range(segment->fd, &from, entry->fd, NULL, length, 0);

        if (n <= 0)
            n = sendfile(entry->fd, segment->fd, &from, length);
        if (n <= 0)
            return n < 0 ? -errno : -ENODATA;
        judge_write_speed(entry->cache, before);
    }
    return 0;
}

/* Otherwise the last packs of a large snapshot would evict its first ones. */
static void protect_added_pack(struct cache *cache, const struct object *pack)
{
    CLEANUP(close_fd) int protection = cache_open_protection(cache);

    (void)pthread_mutex_lock(&cache->lock);
    if (cache->added < 0)
        cache->added = steal_fd(&protection);
    cache_protect_object(cache, cache->added, pack, false);
    (void)pthread_mutex_unlock(&cache->lock);
}

void cache_add_pack(struct cache *cache, const struct object *pack,
                    const struct transfer_segment *segments, size_t count)
{
    CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};
    uint64_t offset = 0;
    int r = 0;

    cache_forget_inherited(cache);
    if (cache_folder(cache) < 0)
        return;
    protect_added_pack(cache, pack);
    if (cache_entry_open(cache, pack, &entry) < 0 || cache_entry_has(&entry, 0, pack->bytes) ||
        !cache_pace_allows(cache, pack->bytes))
        return;
    /* A new file reads as zeros. */
    for (size_t i = 0; r == 0 && i < count && takes_more_bytes(&entry); i++) {
        r = segments[i].fd < 0 ? 0 : copy_segment(&entry, &segments[i], offset);
        offset += segments[i].length;
    }
    if (r == 0 && takes_more_bytes(&entry))
        r = append_record(&entry, 0, pack->bytes, true);
    if (r < 0)
        cache_give_up(cache, CACHE_FAILED, r);
    else
        cache_pace_record(cache, entry.fd, pack->bytes);
}

/* --- texts --- */

/* The file has no log. A zero byte ends the text. */
char *cache_read_text(struct cache *cache, const struct sha256 *name)
{
    const int folder = cache_folder(cache);
    char *text = NULL;

    if (folder >= 0)
        (void)file_read_regular(folder, sha256_to_hex(name).text,
                                ARTIFACT_BYTES_MAXIMUM + 2 * CACHE_BLOCK, &text, NULL);
    return text;
}

void cache_add_text(struct cache *cache, const struct sha256 *name, const char *text)
{
    const struct object object = {*name, strlen(text) + 1};
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (cache_folder(cache) < 0)
        return;
    protect_added_pack(cache, &object);
    fd = open_entry_file(cache, &object, O_WRONLY);
    if (fd == -ENOENT)
        fd = cache_create_file(cache, &object);
    r = fd < 0 ? 0 : file_write_at(fd, text, object.bytes, 0);
    if (r < 0)
        cache_give_up(cache, CACHE_FAILED, r);
}
