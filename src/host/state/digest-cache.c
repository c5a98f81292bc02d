/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/digest-cache.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/records/directory.h"

enum { BUCKETS = 4096, BUCKET_ENTRIES = 8 }; /* 1.5 MiB for 32768 files */

struct cache_entry {
    struct digest stamp, checksum;
    struct digest check; /* of the other two */
};

static bool is_image_file_system(const struct statfs *system)
{
    static const uint32_t types[] = {SQUASHFS_MAGIC, EROFS_SUPER_MAGIC_V1, ISOFS_SUPER_MAGIC,
                                     UDF_SUPER_MAGIC, CRAMFS_MAGIC};

    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if ((uint32_t)system->f_type == types[i])
            return true;
    }
    return false;
}

bool file_stamp(int fd, const char *path, const struct stat *st, struct digest *ret_stamp)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct statfs system;
    uint64_t system_id;

    /* Reproducible images have the time 0 or 1, also if FUSE or an overlay presents them. */
    if (fstatfs(fd, &system) < 0 || is_image_file_system(&system) || st->st_ctim.tv_sec <= 1)
        return false;
    memcpy(&system_id, &system.f_fsid, sizeof system_id);
    /* A mounted bucket numbers its files anew at each mount, and has times in whole seconds. Two
     * parts of a model may then differ only in their names. */
    text =
        text_format("%jx %jx %ju %jd %jd.%ld %jd.%ld %s", (uintmax_t)st->st_dev,
                    (uintmax_t)system_id, (uintmax_t)st->st_ino, (intmax_t)st->st_size,
                    (intmax_t)st->st_mtim.tv_sec, st->st_mtim.tv_nsec, (intmax_t)st->st_ctim.tv_sec,
                    st->st_ctim.tv_nsec, st->st_ctim.tv_nsec == 0 ? path : "");
    return digest_bytes(text, strlen(text), ret_stamp) == 0;
}

int digest_cache_open(const char *directory, bool create)
{
    const int flags = O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC | (create ? O_CREAT : 0);
    CLEANUP(close_fd)
    int own = state_directory_open(directory, DIGEST_CACHE_DIRECTORY, create, NULL);
    CLEANUP(close_fd) int table = own < 0 ? -1 : openat(own, "table", flags, 0600);
    struct stat outer, st;

    if (table < 0 || fstat(own, &outer) < 0 || fstat(table, &st) < 0)
        return -1;
    if (!S_ISREG(st.st_mode) || st.st_nlink != 1 || st.st_uid != outer.st_uid ||
        st.st_mode & (S_IWGRP | S_IWOTH))
        return -1;
    return steal_fd(&table);
}

static uint64_t bucket_offset(const struct digest *stamp)
{
    const uint64_t bucket = ((uint64_t)stamp->bytes[0] << 8 | stamp->bytes[1]) % BUCKETS;

    return bucket * BUCKET_ENTRIES * sizeof(struct cache_entry);
}

/* What can't be read is empty. */
static void read_bucket(int cache, const struct digest *stamp, struct cache_entry *ret_entries)
{
    const size_t size = BUCKET_ENTRIES * sizeof *ret_entries;
    ssize_t n = pread(cache, ret_entries, size, (off_t)bucket_offset(stamp));
    size_t length = n < 0 ? 0 : (size_t)n;

    memset((char *)ret_entries + length, 0, size - length);
}

static bool is_intact_entry(const struct cache_entry *entry)
{
    struct digest check;

    return digest_bytes(entry, offsetof(struct cache_entry, check), &check) == 0 &&
           digest_equal(&check, &entry->check);
}

bool digest_cache_find(int cache, const struct digest *stamp, struct digest *ret_checksum)
{
    struct cache_entry entries[BUCKET_ENTRIES];

    if (cache < 0)
        return false;
    read_bucket(cache, stamp, entries);
    for (size_t i = 0; i < BUCKET_ENTRIES; i++) {
        if (digest_equal(&entries[i].stamp, stamp) && is_intact_entry(&entries[i])) {
            *ret_checksum = entries[i].checksum;
            return true;
        }
    }
    return false;
}

void digest_cache_add(int cache, const struct digest *stamp, const struct digest *checksum)
{
    struct cache_entry entries[BUCKET_ENTRIES], entry = {.stamp = *stamp, .checksum = *checksum};
    size_t at = 0;

    if (cache < 0 || digest_bytes(&entry, offsetof(struct cache_entry, check), &entry.check) < 0)
        return;
    read_bucket(cache, stamp, entries);
    while (at < BUCKET_ENTRIES && is_intact_entry(&entries[at]) &&
           !digest_equal(&entries[at].stamp, stamp))
        at++;
    /* Any entry of a full bucket, so that two files don't replace each other for ever. */
    if (at == BUCKET_ENTRIES)
        at = clock_now_usec() % BUCKET_ENTRIES;
    (void)file_write_at(cache, &entry, sizeof entry, bucket_offset(stamp) + at * sizeof entry);
}
