/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/folder/put.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "programs/transfer/wire/network.h"
#include "programs/transfer/wire/segments.h"

/* `delete` and `gc` write tags before they free anything. On a full disk they get this space. */
#define RESERVE_NAME "_reserve"

enum { BLOCK_BYTES = 1 << 20, RESERVE_BYTES = 1 << 20 };

/* A file that is being written lies among the objects, under a random digest. So what a killed
 * writer leaves is an object that no tag needs, and a sweep removes it. */
struct incoming {
    int directory, fd;
    struct sha256_hex name; /* empty: nothing to remove */
};

#define INCOMING_INIT ((struct incoming){.fd = -1})

static void incoming_done(struct incoming *file)
{
    close_fd(&file->fd);
    if (*file->name.text)
        (void)unlinkat(file->directory, file->name.text, 0);
}

static int incoming_create(const struct volume *volume, struct incoming *file, struct error *error)
{
    struct sha256 random;
    struct sha256_hex name;

    if (getrandom(&random, sizeof random, 0) < 0)
        return volume_error(error, errno, "Can't choose a name");
    name = sha256_to_hex(&random);
    file->fd = openat(volume->objects, name.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file->fd < 0)
        return volume_error(error, errno, "Can't create a file");
    file->directory = volume->objects;
    file->name = name;
    return 0;
}

/* NFS can't rename exclusively, but link. Without either, the caller's claims have to do. */
static int rename_exclusively(struct incoming *file, int directory, const char *name)
{
    if (renameat2(file->directory, file->name.text, directory, name, RENAME_NOREPLACE) == 0)
        return 0;
    if (errno != EINVAL && errno != ENOSYS)
        return -1;
    if (linkat(file->directory, file->name.text, directory, name, 0) == 0) {
        (void)unlinkat(file->directory, file->name.text, 0);
        return 0;
    }
    if (errno != EPERM && errno != EOPNOTSUPP && errno != ENOSYS)
        return -1;
    return renameat(file->directory, file->name.text, directory, name);
}

static int incoming_rename(struct incoming *file, int directory, const char *name, bool exclusive,
                           struct error *error)
{
    close_fd(&file->fd);
    if ((exclusive ? rename_exclusively(file, directory, name)
                   : renameat(file->directory, file->name.text, directory, name)) == 0) {
        *file->name.text = 0;
        return 0;
    }
    if (exclusive && errno == EEXIST)
        return error_set(error, "store-tag-exists", EEXIST, "It exists already");
    if (errno == ENOENT) /* a sweep without a grace period; the next attempt makes a new one */
        return error_set(error, "store-server", EIO, "The file was removed while it was written");
    return volume_error(error, errno, "Can't rename the new file");
}

static int keep_reserve(const struct volume *volume, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;
    int number;

    if (fstatat(volume->root, RESERVE_NAME, &st, AT_SYMLINK_NOFOLLOW) == 0)
        return 0;
    fd = openat(volume->root, RESERVE_NAME, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    number = fd < 0 ? errno : posix_fallocate(fd, 0, RESERVE_BYTES);
    if (number != ENOSPC && number != EDQUOT)
        return 0;
    (void)unlinkat(volume->root, RESERVE_NAME, 0);
    return volume_error(error, number, "Can't keep space for deletions");
}

/* Waits until the disk has the blocks before this one. Else all bytes would go into memory at once,
 * and the last sync would look like a store that makes no progress. */
static int write_paced(int fd, uint64_t offset, const void *block, size_t length)
{
    const unsigned wait =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    int r = file_write_all(fd, block, length);

    if (r < 0)
        return r;
    (void)sync_file_range(fd, (off_t)offset, (off_t)length, SYNC_FILE_RANGE_WRITE);
    /* A failure of the disk is reported only once, so fsync() would not repeat it. */
    if (offset > 0 && sync_file_range(fd, 0, (off_t)offset, wait) < 0 &&
        (errno == EIO || errno == ENOSPC || errno == EDQUOT))
        return -errno;
    return 0;
}

static int copy_segments(struct attempt *attempt, int fd, struct sha256_state *state,
                         struct error *error)
{
    const uint64_t bytes = segments_length(attempt->segments, attempt->segment_count);
    struct segment_reader reader = {.segments = attempt->segments};
    CLEANUP(free_ptr) void *block = allocate(BLOCK_BYTES);
    struct wire *wire = attempt->wire;

    for (uint64_t offset = 0; offset < bytes; offset += BLOCK_BYTES) {
        size_t length = bytes - offset < BLOCK_BYTES ? (size_t)(bytes - offset) : BLOCK_BYTES;
        int r;

        wire_obey_rate(wire, length);
        if (wire->cancelled)
            return error_set(error, "store-timeout", ECANCELED, "The request was given up");
        r = segments_read(&reader, block, length, error);
        if (r < 0)
            return r;
        sha256_update(state, block, length);
        r = write_paced(fd, offset, block, length);
        if (r < 0)
            return volume_error(error, r, "Can't write the file");
        wire->watch.sent = offset + length;
        watch_add_bytes(&wire->watch, length);
    }
    return 0;
}

int volume_put_object(const struct volume *volume, struct attempt *attempt, struct error *error)
{
    CLEANUP(incoming_done) struct incoming file = INCOMING_INIT;
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();
    struct sha256 digest;
    int r = keep_reserve(volume, error);

    if (r == 0)
        r = incoming_create(volume, &file, error);
    if (r == 0)
        r = copy_segments(attempt, file.fd, state, error);
    if (r == 0)
        r = fault_point("transfer-written", error);
    if (r < 0)
        return r;
    digest = sha256_finish(state);
    if (!sha256_equal(&digest, &attempt->object.digest))
        return error_set(error, "store-refused", EBADMSG, "The bytes have another digest");
    if (fsync(file.fd) < 0)
        return volume_error(error, errno, "Can't sync the file");
    return incoming_rename(&file, volume->objects, sha256_to_hex(&digest).text, false, error);
}

static int write_tag_file(const struct volume *volume, const struct attempt *attempt,
                          struct error *error)
{
    CLEANUP(incoming_done) struct incoming file = INCOMING_INIT;
    const uint64_t start = clock_now_usec();
    int r = incoming_create(volume, &file, error);

    if (r < 0)
        return r;
    r = file_write_all(file.fd, attempt->document, strlen(attempt->document));
    if (r < 0)
        return volume_error(error, r, "Can't write the file");
    /* The objects that the tag needs must not get lost in a crash that the tag survives. */
    if (fsync(file.fd) < 0 || fsync(volume->objects) < 0)
        return volume_error(error, errno, "Can't sync the file");
    /* The sender may have given up, and relies on that the tag does not appear much later. */
    if (clock_now_usec() - start > attempt->wire->network->settings.timeout_usec)
        return error_set(error, "store-timeout", ETIMEDOUT, "The disk took too long");
    r = incoming_rename(&file, volume->tags, attempt->tag, attempt->exclusive, error);
    if (r == 0 && fsync(volume->tags) < 0)
        return volume_error(error, errno, "Can't sync the directory");
    return r;
}

int volume_put_tag(const struct volume *volume, struct attempt *attempt, struct error *error)
{
    int r = write_tag_file(volume, attempt, error);

    if ((r == -ENOSPC || r == -EDQUOT) && unlinkat(volume->root, RESERVE_NAME, 0) == 0) {
        (void)fsync(volume->root); /* a journal frees the blocks only when it commits */
        attempt_repeat(attempt);
    }
    return r;
}
