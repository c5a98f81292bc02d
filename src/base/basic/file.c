/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/openat2.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"

static int read_to_end(int fd, struct buffer *buffer)
{
    char piece[16384];

    for (;;) {
        ssize_t n = read(fd, piece, sizeof piece);
        int r;

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return -errno;
        /* Appending nothing allocates the buffer, so an empty file gives "" and not NULL. */
        if (n == 0)
            return buffer_append(buffer, "", 0);
        r = buffer_append(buffer, piece, (size_t)n);
        if (r < 0)
            return r;
    }
}

static int read_open(int fd, size_t maximum, char **ret_data, size_t *ret_length)
{
    struct buffer buffer = BUFFER_INIT(maximum);
    int r = read_to_end(fd, &buffer);

    if (r < 0) {
        buffer_done(&buffer);
        return r;
    }
    *ret_data = buffer.data;
    if (ret_length)
        *ret_length = buffer.length;
    return 0;
}

int file_read(int directory, const char *path, size_t maximum, char **ret_data, size_t *ret_length)
{
    CLEANUP(close_fd) int fd = openat(directory, path, O_RDONLY | O_CLOEXEC | O_NOCTTY);

    return fd < 0 ? -errno : read_open(fd, maximum, ret_data, ret_length);
}

int file_read_regular(int directory, const char *name, size_t maximum, char **ret_data,
                      size_t *ret_length)
{
    /* The type is only known once the file is open. Without O_NONBLOCK, opening a FIFO would wait
     * for a writer. */
    CLEANUP(close_fd)
    int fd = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NOFOLLOW | O_NONBLOCK);
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0)
        return -errno;
    return S_ISREG(st.st_mode) ? read_open(fd, maximum, ret_data, ret_length) : -EINVAL;
}

int file_write_all(int fd, const void *data, size_t length)
{
    const char *next = data;

    while (length > 0) {
        ssize_t n = write(fd, next, length);

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return -errno;
        next += n;
        length -= (size_t)n;
    }
    return 0;
}

int file_read_counted(int fd, void *data, size_t length, uint64_t offset, uint64_t *count)
{
    for (size_t done = 0; done < length;) {
        ssize_t n = TEMP_FAILURE_RETRY(
            pread(fd, (char *)data + done, length - done, (off_t)(offset + done)));

        if (n <= 0)
            return n < 0 ? -errno : -ENODATA;
        done += (size_t)n;
        *count += (uint64_t)n;
    }
    return 0;
}

int file_write_counted(int fd, const void *data, size_t length, uint64_t offset, uint64_t *count)
{
    for (size_t done = 0; done < length;) {
        ssize_t n = TEMP_FAILURE_RETRY(
            pwrite(fd, (const char *)data + done, length - done, (off_t)(offset + done)));

        if (n < 0)
            return -errno;
        done += (size_t)n;
        *count += (uint64_t)n;
    }
    return 0;
}

int file_read_at(int fd, void *data, size_t length, uint64_t offset)
{
    return file_read_counted(fd, data, length, offset, &(uint64_t){0});
}

int file_write_at(int fd, const void *data, size_t length, uint64_t offset)
{
    return file_write_counted(fd, data, length, offset, &(uint64_t){0});
}

static int await_written(int fd)
{
    return sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
}

static int create_and_sync(int directory, const char *path, const void *data, size_t length,
                           int (*sync_file)(int fd))
{
    CLEANUP(close_fd)
    int fd = openat(directory, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
    int r;

    if (fd < 0)
        return -errno;
    r = file_write_all(fd, data, length);
    if (r < 0)
        return r;
    return sync_file(fd) < 0 ? -errno : 0;
}

int file_create_synced(int directory, const char *path, const void *data, size_t length)
{
    return create_and_sync(directory, path, data, length, fsync);
}

char *file_temporary_name(const char *path)
{
    uint64_t random = clock_now_usec();

    (void)!getrandom(&random, sizeof random, 0);
    return text_format("%s.%016" PRIx64 ".tmp", path, random);
}

static int replace_by_rename(int directory, const char *path, const void *data, size_t length,
                             int (*sync_file)(int fd))
{
    CLEANUP(free_ptr) char *temporary = file_temporary_name(path);
    int r;

    /* rename(2) replaces the old file in one step, but a file system may write the new name to the
     * disk before the data. After a power failure the file would then be empty: sync the data
     * first. */
    r = create_and_sync(directory, temporary, data, length, sync_file);
    if (r == 0 && renameat(directory, temporary, directory, path) < 0)
        r = -errno;
    if (r < 0)
        (void)unlinkat(directory, temporary, 0);
    return r;
}

int file_write_atomic(int directory, const char *path, const void *data, size_t length)
{
    return replace_by_rename(directory, path, data, length, fsync);
}

int file_write_ordered(int directory, const char *path, const void *data, size_t length)
{
    return replace_by_rename(directory, path, data, length, await_written);
}

enum { OPEN_ATTEMPTS = 128 };

static int open_how(int directory, const char *path, int flags, mode_t mode, uint64_t resolve)
{
    /* Unlike open(2), openat2(2) refuses a mode if it creates no file. */
    struct open_how how = {
        .flags = (uint64_t)(unsigned)flags | O_CLOEXEC,
        .mode = (flags & O_CREAT) ? mode : 0,
        .resolve = resolve,
    };
    unsigned attempts = OPEN_ATTEMPTS;
    long fd;

    /* The kernel gives up at ".." if anything on the machine is renamed or mounted meanwhile. */
    do
        fd = syscall(SYS_openat2, directory, path, &how, sizeof how);
    while (fd < 0 && errno == EAGAIN && --attempts > 0);
    return fd < 0 ? -errno : (int)fd;
}

int file_open_beneath(int directory, const char *path, int flags, mode_t mode)
{
    return open_how(directory, path, flags, mode,
                    RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_MAGICLINKS);
}

int file_open_in_root(int root, const char *path, int flags, mode_t mode)
{
    return open_how(root, path, flags, mode, RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS);
}

int directory_create_all(const char *path, mode_t mode)
{
    CLEANUP(free_ptr) char *partial = text_copy(path);

    for (char *slash = strchr(partial + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = 0;
        if (mkdir(partial, mode) < 0 && errno != EEXIST)
            return -errno;
        *slash = '/';
    }
    if (mkdir(partial, mode) < 0 && errno != EEXIST)
        return -errno;
    return 0;
}

/*
 * The removal of a directory tree. Removing recurses and needs a descriptor for each level, and a
 * tree that other users made may be deeper than the stack and the limit on descriptors allow.
 * Therefore directories below DEPTH_MAXIMUM move up to the top directory, which is emptied again
 * until nothing has moved.
 */
struct removal {
    int top;
    dev_t device;
    unsigned moved; /* number of directories that were moved; part of their new names */
};

enum { DEPTH_MAXIMUM = 16 };

static int move_to_top(struct removal *removal, int directory, const char *name)
{
    for (;;) {
        CLEANUP(free_ptr) char *new_name = text_format(".removed-%u", removal->moved++);

        if (renameat(directory, name, removal->top, new_name) == 0)
            return 0;
        /* These mean that the new name exists: try the next one. */
        if (errno != ENOTEMPTY && errno != EEXIST && errno != ENOTDIR)
            return -errno;
    }
}

static int remove_children(struct removal *removal, int fd, unsigned level);

static int remove_entry(struct removal *removal, int directory, const char *name, unsigned level)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;
    int r;

    /* Tries to remove the entry as a file instead of looking at its type first: other users may
     * exchange it between two calls. For a directory this fails with EISDIR, or EPERM on some file
     * systems. */
    if (unlinkat(directory, name, 0) == 0 || errno == ENOENT)
        return 0;
    if (errno != EISDIR && errno != EPERM)
        return -errno;
    if (level == DEPTH_MAXIMUM)
        return move_to_top(removal, directory, name);
    fd = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0)
        return -errno;
    /* The files of another file system that is mounted here don't belong to the tree. */
    if (st.st_dev != removal->device)
        return -EXDEV;
    r = remove_children(removal, steal_fd(&fd), level + 1);
    if (r < 0)
        return r;
    return unlinkat(directory, name, AT_REMOVEDIR) < 0 ? -errno : 0;
}

/* Closes `fd`. */
static int remove_children(struct removal *removal, int fd, unsigned level)
{
    CLEANUP(close_directory) DIR *stream = fdopendir(fd);
    struct dirent *entry;

    if (!stream) {
        int r = -errno;

        (void)close(fd);
        return r;
    }
    while ((entry = readdir(stream))) {
        int r;

        if (text_equal(entry->d_name, ".") || text_equal(entry->d_name, ".."))
            continue;
        r = remove_entry(removal, dirfd(stream), entry->d_name, level);
        if (r < 0)
            return r;
    }
    return 0;
}

int directory_remove_all(int directory, const char *path)
{
    CLEANUP(close_fd) int top = -1;
    struct removal removal = {0};
    struct stat st;
    unsigned before;

    if (unlinkat(directory, path, 0) == 0 || errno == ENOENT)
        return 0;
    if (errno != EISDIR && errno != EPERM)
        return -errno;
    top = openat(directory, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (top < 0 || fstat(top, &st) < 0)
        return -errno;
    removal.top = top;
    removal.device = st.st_dev;
    do {
        int again = openat(top, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        int r = again < 0 ? -errno : 0;

        before = removal.moved;
        if (r == 0)
            r = remove_children(&removal, again, 1);
        if (r < 0)
            return r;
    } while (removal.moved != before);
    return unlinkat(directory, path, AT_REMOVEDIR) < 0 ? -errno : 0;
}

int fd_duplicate(int fd, int least)
{
    int copy = fcntl(fd, F_DUPFD_CLOEXEC, least);

    return copy < 0 ? -errno : copy;
}

void fd_close_others(unsigned from, const int *kept, size_t count)
{
    for (;;) { /* closes the gap below the next descriptor to keep, then continues above it */
        unsigned next = ~0U;

        for (size_t i = 0; i < count; i++) {
            if (kept[i] >= 0 && (unsigned)kept[i] >= from && (unsigned)kept[i] < next)
                next = (unsigned)kept[i];
        }
        if (next > from)
            (void)close_range(from, next == ~0U ? ~0U : next - 1, 0);
        if (next == ~0U)
            return;
        from = next + 1;
    }
}

int fd_set_inherited(int fd, bool inherited)
{
    return fcntl(fd, F_SETFD, inherited ? 0 : FD_CLOEXEC) < 0 ? -errno : 0;
}

int fd_wait(int fd, short events, int timeout_msec)
{
    uint64_t deadline = clock_now_usec() + (uint64_t)(timeout_msec > 0 ? timeout_msec : 0) * 1000;
    struct pollfd item = {.fd = fd, .events = events};

    for (;;) {
        int n = poll(&item, 1, timeout_msec);
        uint64_t now;

        if (n > 0)
            return 0;
        if (n == 0)
            return -ETIMEDOUT;
        if (errno != EINTR)
            return -errno;
        now = clock_now_usec();
        if (timeout_msec > 0)
            timeout_msec = now < deadline ? (int)((deadline - now + 999) / 1000) : 0;
    }
}

char *fd_path(int fd)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", fd);
    char path[PATH_MAX];
    ssize_t n = readlink(link, path, sizeof path - 1);

    if (n < 0)
        return NULL;
    path[n] = 0;
    return text_copy(path);
}
