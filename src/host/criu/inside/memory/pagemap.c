/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/memory/pagemap.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "base/proc/pagemap-scan.h"
#include "base/proc/shmem-device.h"
#include "base/protocol/bulk-memory.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/plugins.h"
#include "host/criu/inside/core/threads.h"

static struct {
    int images; /* -1: CRIU saves no processes */
    const struct bulk_memory_record *records;
    size_t count;
    dev_t shmem;
} hidden = {.images = -1};

void pagemap_begin(int images)
{
    hidden.images = fd_move_up(dup(images));
}

/* Reads the list of hidden memory. */
static void read_records(void)
{
    int file = hidden.images < 0 || hidden.records
                   ? -1
                   : (int)syscall(SYS_openat, hidden.images, BULK_MEMORY_FILE,
                                  O_RDONLY | O_CLOEXEC | O_NOFOLLOW, 0);
    struct stat st;
    void *mapped;

    /* The capture writes the list when CRIU has stopped all processes. Until then CRIU only probes
     * the kernel. */
    if (file < 0)
        return;
    mapped = fstat(file, &st) < 0 || st.st_size == 0
                 ? MAP_FAILED
                 : mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, file, 0);
    (void)close(file);
    if (mapped == MAP_FAILED) /* else the memory would be saved twice, and restored twice */
        _exit(INSIDE_FAILED);
    hidden.records = mapped;
    hidden.count = (size_t)st.st_size / sizeof *hidden.records;
    hidden.shmem = shmem_device();
    plugins_require_memory();
}

/* The process whose pagemap a descriptor is, from the path of the file: "…/<pid>/pagemap". 0:
 * another file. */
static int pagemap_process(int fd)
{
    char link[64], path[256];
    char *name, *number;
    ssize_t length;

    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    length = readlink(link, path, sizeof path - 1);
    path[length < 0 ? 0 : length] = 0;
    name = strrchr(path, '/');
    if (!name || strcmp(name, "/pagemap") != 0)
        return 0;
    *name = 0;
    number = strrchr(path, '/');
    return number ? (int)strtol(number + 1, NULL, 10) : 0;
}

/* Finds the first hidden range of an owner that ends after `address`; NULL: none. The list is
 * sorted by owner and address. */
static const struct bulk_memory_record *find_record(uint64_t owner, uint64_t address)
{
    size_t low = 0, high = hidden.count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct bulk_memory_record *record = &hidden.records[middle];

        if (record->owner < owner || (record->owner == owner && record->end <= address))
            low = middle + 1;
        else
            high = middle;
    }
    return low < hidden.count && hidden.records[low].owner == owner ? &hidden.records[low] : NULL;
}

bool pagemap_is_scan(unsigned long request)
{
    return request == PAGEMAP_SCAN_REQUEST;
}

/* Asks the kernel for each part between hidden ranges, and joins the answers to one. */
int pagemap_scan(int fd, void *argument)
{
    struct pagemap_scan *whole = argument;
    struct pagemap_scan piece = *whole;
    uint64_t at = whole->start;
    int process;

    read_records();
    process = hidden.count > 0 ? pagemap_process(fd) : 0;
    if (process == 0)
        return (int)syscall(SYS_ioctl, fd, PAGEMAP_SCAN_REQUEST, whole);
    while (at < whole->end && piece.region_count > 0) {
        const struct bulk_memory_record *record = find_record((uint64_t)process, at);
        int n;

        if (record && record->start <= at) {
            at = record->end;
            continue;
        }
        piece.start = at;
        piece.end = record && record->start < whole->end ? record->start : whole->end;
        n = (int)syscall(SYS_ioctl, fd, PAGEMAP_SCAN_REQUEST, &piece);
        if (n < 0)
            return n;
        piece.regions += (uint64_t)n * sizeof(struct pagemap_region);
        piece.region_count -= (uint64_t)n;
        at = piece.walk_end;
    }
    whole->walk_end = at < whole->end ? at : whole->end;
    return (int)(whole->region_count - piece.region_count);
}

/* The kernel visits every page up to the next real hole, and CRIU asks again after each hidden
 * range. So the last answer is kept: the processes are stopped, and it stays true. */
static off_t find_real_hole(int fd, ino_t inode, off_t offset)
{
    static ino_t known;
    static off_t data, hole;

    if (inode != known || offset < data || offset >= hole) {
        known = inode;
        data = offset;
        hole = syscall(SYS_lseek, fd, offset, SEEK_HOLE);
    }
    return hole;
}

off_t pagemap_seek(int fd, off_t offset, int whence)
{
    const struct bulk_memory_record *record;
    struct stat st;
    off_t found;

    if (whence != SEEK_DATA && whence != SEEK_HOLE)
        return syscall(SYS_lseek, fd, offset, whence);
    read_records();
    if (hidden.count == 0 || fstat(fd, &st) < 0 || st.st_dev != hidden.shmem)
        return syscall(SYS_lseek, fd, offset, whence);
    if (whence == SEEK_HOLE) {
        found = find_real_hole(fd, st.st_ino, offset);
        record = find_record(BULK_MEMORY_SHMEM | st.st_ino, (uint64_t)offset);
        if (!record || (off_t)record->start >= found)
            return found;
        return (off_t)record->start > offset ? (off_t)record->start : offset;
    }
    found = syscall(SYS_lseek, fd, offset, SEEK_DATA);
    while (found >= 0 && (record = find_record(BULK_MEMORY_SHMEM | st.st_ino, (uint64_t)found)) &&
           (off_t)record->start <= found)
        found = syscall(SYS_lseek, fd, record->end, SEEK_DATA);
    return found;
}

void pagemap_after_read(int fd, void *data, size_t size, off_t offset)
{
    uint64_t *entries = data, address = (uint64_t)offset / sizeof *entries * PAGE;
    int process;

    if (hidden.images < 0 || offset % (off_t)sizeof *entries)
        return;
    read_records();
    process = hidden.count > 0 ? pagemap_process(fd) : 0;
    /* Kernels without PAGEMAP_SCAN only have this table. An entry of 0 is a page that does not
     * exist. */
    for (size_t i = 0; process > 0 && i < size / sizeof *entries; i++, address += PAGE) {
        const struct bulk_memory_record *record = find_record((uint64_t)process, address);

        if (!record)
            return;
        if (record->start <= address)
            entries[i] = 0;
    }
}
