/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/kernel-cache.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

#define CRIU_DIRECTORY "/run/"
#define CACHE_NAME "criu.kdat"
#define DEFAULT_RUN_DIRECTORY "/run/stasis" /* unless $STASIS_RUN names another */

static struct {
    bool discards_changes; /* what CRIU writes is lost when it ends */
    int directory;         /* the host's; -1 where changes are discarded */
    int file;              /* the file that CRIU has created; -1: none */
    int existing;          /* open for reading; -1: there was no cache */
} cache = {.directory = -1, .file = -1, .existing = -1};

/* Copies a file to memory and closes it. Returns a descriptor at the start of the copy, or -1. */
static int copy_to_memory(int file)
{
    int copy = file < 0 ? -1 : (int)syscall(SYS_memfd_create, CACHE_NAME, MFD_CLOEXEC);
    char piece[16384];
    ssize_t n = -1;

    while (copy >= 0 && (n = read(file, piece, sizeof piece)) > 0 &&
           write(copy, piece, (size_t)n) == n) {
    }
    if (file >= 0)
        (void)close(file);
    if (copy >= 0 && (n != 0 || lseek(copy, 0, SEEK_SET) < 0)) {
        (void)close(copy);
        return -1;
    }
    return copy;
}

static void open_host_directory(bool contained)
{
    const char *chosen = getenv("STASIS_RUN");
    const char *identity = getenv(INSIDE_IDENTITY_VARIABLE);
    const char *parent = chosen && *chosen ? chosen : DEFAULT_RUN_DIRECTORY;
    char id[64] = "", path[4096];
    int file = raw_open(AT_FDCWD, "/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC, 0);
    ssize_t n = file < 0 ? -1 : read(file, id, sizeof id - 1);
    int directory;

    if (file >= 0)
        (void)close(file);
    if (n < 8 || !identity)
        return;
    id[8] = 0;
    (void)snprintf(path, sizeof path, "%s/boot-%s-%s", parent, id, identity);
    (void)mkdir(parent, 0700);
    (void)mkdir(path, 0700);
    directory = raw_open(AT_FDCWD, path, O_PATH | O_DIRECTORY | O_CLOEXEC, 0);
    if (directory < 0)
        return;
    file = raw_open(directory, CACHE_NAME, O_RDONLY | O_CLOEXEC, 0);
    cache.existing = fd_move_up(contained ? copy_to_memory(file) : file);
    if (contained)
        (void)close(directory);
    else
        cache.directory = fd_move_up(directory);
}

void kernel_cache_begin(bool contained)
{
    /* Where the host's directory is out of sight, as in a workload that Stasis has started, the
     * caller passes the cache on. */
    int passed = fd_from_environment(INSIDE_KERNEL_CACHE_VARIABLE);

    cache.discards_changes = contained || passed >= 0;
    if (passed >= 0)
        cache.existing = fd_move_up(copy_to_memory(passed));
    else
        open_host_directory(contained);
}

bool kernel_cache_has(const char *path)
{
    return (cache.directory >= 0 || cache.discards_changes) &&
           strncmp(path, CRIU_DIRECTORY CACHE_NAME, strlen(CRIU_DIRECTORY CACHE_NAME)) == 0;
}

int kernel_cache_open(const char *path, int flags, mode_t mode)
{
    int fd;

    /* CRIU reads the cache first. It writes a temporary file only if there was none, and renames
     * it. */
    if (!(flags & O_CREAT) && cache.existing >= 0)
        return fcntl(cache.existing, F_DUPFD_CLOEXEC, 0);
    if (cache.discards_changes) {
        errno = ENOENT;
        return flags & O_CREAT ? (int)syscall(SYS_memfd_create, CACHE_NAME, MFD_CLOEXEC) : -1;
    }
    fd = raw_open(cache.directory, path + strlen(CRIU_DIRECTORY), flags | O_CLOEXEC, mode);
    if (flags & O_CREAT)
        cache.file = fd;
    return fd;
}

int kernel_cache_rename(const char *from, const char *to)
{
    return cache.discards_changes
               ? 0
               : (int)syscall(SYS_renameat2, cache.directory, from + strlen(CRIU_DIRECTORY),
                              cache.directory, to + strlen(CRIU_DIRECTORY), 0);
}

int kernel_cache_unlink(const char *path)
{
    return cache.discards_changes
               ? 0
               : (int)syscall(SYS_unlinkat, cache.directory, path + strlen(CRIU_DIRECTORY), 0);
}

bool kernel_cache_is_new_file(int fd)
{
    return fd == cache.file;
}
