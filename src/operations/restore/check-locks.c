/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that no other process has a file lock that the restored processes need. CRIU takes the
 * locks again with calls that wait, so it would wait for as long as the other process runs.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/descriptors.h"
#include "base/proc/process.h"
#include "host/criu/images/file-locks.h"
#include "operations/restore/steps.h"

/* A process that was just killed keeps its locks until it has ended, and many programs lock a file
 * only for a moment. */
enum { RELEASE_TIMEOUT_MSEC = 1000, RELEASE_POLL_MSEC = 20 };

/* Whether another process has a lock that conflicts with this one. */
static bool lock_conflicts(int fd, const struct criu_file_lock *lock)
{
    struct flock record = {
        .l_type = lock->shared ? F_RDLCK : F_WRLCK,
        .l_whence = SEEK_SET,
        .l_start = lock->start,
        .l_len = lock->length,
    };

    if (lock->kind == CRIU_LOCK_RECORD) /* also finds POSIX locks */
        return fcntl(fd, F_OFD_GETLK, &record) == 0 && record.l_type != F_UNLCK;
    /* flock(2) has no call that only tests, so the lock is taken and released at once. Other errors
     * don't count: some file systems have no locks. */
    if (flock(fd, (lock->shared ? LOCK_SH : LOCK_EX) | LOCK_NB) < 0)
        return errno == EWOULDBLOCK;
    (void)flock(fd, LOCK_UN);
    return false;
}

static bool process_has_locked(pid_t pid, const struct stat *file)
{
    CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;
    bool found = false;

    (void)descriptor_table_read(pid, &table, NULL);
    for (size_t i = 0; i < table.count && !found; i++)
        found = table.descriptors[i].locked && table.descriptors[i].inode == file->st_ino &&
                table.descriptors[i].device == file->st_dev;
    return found;
}

/* Describes the process that has locked the file. */
static char *describe_lock_owner(int fd)
{
    CLEANUP(free_ptr) pid_t *pids = NULL;
    CLEANUP(process_done) struct process process = PROCESS_INIT;
    size_t count = 0;
    struct stat file;

    if (fstat(fd, &file) == 0)
        (void)process_list(&pids, &count, NULL);
    /* The kernel records only which process took a lock, and a daemon often does that before its
     * last fork(2). So this looks for a process that has the locked file open. */
    for (size_t i = 0; i < count; i++) {
        CLEANUP(free_ptr) char *name = NULL;

        if (!process_has_locked(pids[i], &file))
            continue;
        if (process_read(pids[i], &process, NULL) < 0)
            return text_format("Process %d", (int)pids[i]);
        name = process_name(&process);
        return text_format("Process %d (%s)", (int)pids[i], name);
    }
    return text_copy("Another process");
}

/* Opens a file to test its locks. Returns -1 for a device, because opening one can change it. */
static int open_locked_file(int root, const char *name)
{
    CLEANUP(close_fd) int file = file_open_in_root(root, name, O_PATH, 0);
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d", file);
    struct stat st;

    if (file < 0 || fstat(file, &st) < 0 || S_ISCHR(st.st_mode) || S_ISBLK(st.st_mode))
        return -1;
    return open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
}

static int check_lock(int root, const struct criu_file_lock *lock, uint64_t deadline,
                      struct error *error)
{
    CLEANUP(close_fd) int fd = open_locked_file(root, lock->name);
    CLEANUP(free_ptr) char *owner = NULL;

    if (fd < 0) /* a missing file is restored later, or reported */
        return 0;
    while (lock_conflicts(fd, lock)) {
        if (clock_now_usec() >= deadline) {
            owner = describe_lock_owner(fd);
            return error_set(error, "file-locked", 0, "%s has locked %s", owner, lock->name);
        }
        clock_sleep_msec(RELEASE_POLL_MSEC);
    }
    return 0;
}

int restore_check_locks(const struct restore *restore, const struct restore_present_files *present,
                        struct error *error)
{
    uint64_t deadline = clock_now_usec() + (uint64_t)RELEASE_TIMEOUT_MSEC * 1000;
    struct criu_file_lock *locks = NULL;
    size_t count = 0;
    int r = criu_images_file_locks(restore->images, &locks, &count, error);

    for (size_t i = 0; r == 0 && i < count; i++) {
        if (!present->includes || present->includes(locks[i].name, present->context))
            r = check_lock(present->root, &locks[i], deadline, error);
    }
    criu_file_locks_free(locks, count);
    return r;
}
