/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/memory/fork-pool.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/records.h"

enum { MOVED_AT_ONCE = 2 << 20 };

/* A mapping that CRIU has prepared at a temporary address. */
struct prepared_mapping {
    uint64_t start; /* its address in the saved process */
    char *address;
    size_t size;
    pid_t process; /* the process that has it there; children inherit the entries of their parent */
};

static struct {
    const struct pool_step *steps;
    size_t step_count;
    char *address;
    struct pool_status *status; /* shared by all processes */
    struct prepared_mapping *prepared;
    size_t prepared_count, prepared_maximum;
} pool;

/* Returns 0 or an errno. */
static int map_fork_pool(void)
{
    uint64_t size = 0;
    char *reserved;

    for (size_t i = 0; i < pool.step_count; i++) {
        const struct pool_step *step = &pool.steps[i];

        if (step->action == POOL_SLOT)
            size = step->offset + (step->end - step->start);
        pool.prepared_maximum += step->action == POOL_MAPPING;
    }
    pool.prepared = calloc(pool.prepared_maximum + 1, sizeof *pool.prepared);
    reserved = mmap(NULL, size + POOL_ALIGNMENT, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (!pool.prepared || reserved == MAP_FAILED)
        return ENOMEM;
    pool.address = reserved + POOL_ALIGNMENT - (uintptr_t)reserved % POOL_ALIGNMENT;
    for (size_t i = 0; i < pool.step_count && pool.steps[i].action == POOL_SLOT; i++) {
        const struct pool_step *slot = &pool.steps[i];

        if (mmap(pool.address + slot->offset, slot->end - slot->start, PROT_READ | PROT_WRITE,
                 (int)slot->flags | MAP_FIXED, -1, 0) == MAP_FAILED)
            return errno;
    }
    return 0;
}

void fork_pool_begin(int images, int work)
{
    struct records steps = records_open(images, POOL_STEPS_FILE, sizeof(struct pool_step));
    int file;

    if (steps.count == 0)
        return;
    pool.steps = steps.data;
    pool.step_count = steps.count;
    file = openat(work, POOL_STATUS_FILE, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file < 0 ||
        write(file, &(struct pool_status){0}, sizeof *pool.status) != sizeof *pool.status)
        _exit(INSIDE_FAILED);
    pool.status = mmap(NULL, sizeof *pool.status, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (pool.status == MAP_FAILED)
        _exit(INSIDE_FAILED);
    (void)close(file);
    pool.status->error = map_fork_pool();
    if (pool.status->error == 0)
        pool.status->address = (uintptr_t)pool.address;
}

static struct prepared_mapping *find_prepared_mapping(uint64_t start)
{
    for (size_t i = 0; i < pool.prepared_count; i++) {
        if (pool.prepared[i].start == start)
            return &pool.prepared[i];
    }
    return NULL;
}

static void note_prepared_mapping(uint64_t start, void *address, size_t size)
{
    struct prepared_mapping *mapping = find_prepared_mapping(start);

    if (!mapping && pool.prepared_count < pool.prepared_maximum)
        mapping = &pool.prepared[pool.prepared_count++];
    if (mapping)
        *mapping = (struct prepared_mapping){start, address, size, getpid()};
}

EXPORTED void *mmap64(void *address, size_t size, int protection, int flags, int fd, off64_t offset)
{
    long r = syscall(SYS_mmap, address, size, protection, flags, fd, offset);

    if (!pool.prepared_maximum || !(flags & MAP_FIXED) || !pool.status->address)
        return (void *)r;
    /* CRIU makes all mappings writable while it prepares them. The kernel refuses that for a
     * private mapping that is larger than its memory, such as that of a large model. */
    if (r == -1 && errno == ENOMEM)
        r = syscall(SYS_mmap, address, size, protection, flags | MAP_NORESERVE, fd, offset);
    if (r != -1 && flags & MAP_ANONYMOUS && offset != 0)
        note_prepared_mapping((uint64_t)offset, address, size);
    return (void *)r;
}

/* If the parent has prepared a mapping of the same range, a child moves that one instead. */
EXPORTED void *mremap(void *old, size_t old_size, size_t size, int flags, ...)
{
    void *address = NULL;
    va_list more;
    long r;

    va_start(more, flags);
    if (flags & MREMAP_FIXED)
        address = va_arg(more, void *);
    va_end(more);
    r = syscall(SYS_mremap, old, old_size, size, flags, address);
    for (size_t i = 0; r != -1 && i < pool.prepared_count; i++) {
        struct prepared_mapping *mapping = &pool.prepared[i];

        if (mapping->address == old)
            *mapping = (struct prepared_mapping){mapping->start, (char *)r, size, getpid()};
    }
    return (void *)r;
}

/* Copies the pages of the steps with one action. `steps` begins with that of their mapping. The
 * originals are dropped on the way, or the process would need that memory twice. */
static void move_step_pages(const struct pool_step *steps, size_t count, enum pool_action action,
                            char *to, char *from)
{
    size_t dropped = 0;

    for (size_t i = 1; i < count; i++) {
        size_t end = steps[i].end - steps->start, size;

        for (size_t at = steps[i].start - steps->start; steps[i].action == action && at < end;
             at += size) {
            size = end - at < MOVED_AT_ONCE ? end - at : MOVED_AT_ONCE;
            memcpy(to + at, from + at, size);
            if (at + size < dropped + MOVED_AT_ONCE)
                continue;
            (void)madvise(from + dropped, at + size - dropped, MADV_DONTNEED);
            dropped = at + size;
        }
    }
}

/* Replaces a prepared mapping with its part of the pool. Returns like madvise(2). */
static int take_from_fork_pool(const struct pool_step *steps, size_t count, char *prepared)
{
    char *pooled = pool.address + steps->offset;
    size_t size = steps->end - steps->start, at = 0;

    if (steps->flags == 0) {
        move_step_pages(steps, count, POOL_KEEP, prepared, pooled);
        return 0;
    }
    for (size_t i = 1; i < count && steps[i].action == POOL_KEEP; i++) {
        if (madvise(pooled + at, steps[i].start - steps->start - at, MADV_DONTNEED) < 0)
            return -1;
        at = steps[i].end - steps->start;
    }
    if (madvise(pooled + at, size - at, MADV_DONTNEED) < 0)
        return -1;
    move_step_pages(steps, count, POOL_ADD, pooled, prepared);
    return syscall(SYS_mremap, pooled, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, prepared) == -1
               ? -1
               : 0;
}

static void complete_prepared_mapping(const struct pool_step *steps, size_t count)
{
    struct prepared_mapping *mapping = find_prepared_mapping(steps->start);

    /* The restore notices a mapping that is skipped here, because it is not counted. */
    if (!mapping || mapping->process != (pid_t)steps->process ||
        mapping->size != steps->end - steps->start)
        return;
    mapping->process = 0;
    if (take_from_fork_pool(steps, count, mapping->address) < 0) {
        if (print_on_level)
            print_on_level(1, "Error (stasis): can't restore shared pages at %#" PRIx64 ": %s\n",
                           steps->start, strerror(errno));
        _exit(INSIDE_FAILED);
    }
    (void)__atomic_fetch_add(&pool.status->mappings, 1, __ATOMIC_RELEASE);
}

static size_t find_first_pool_step(uint32_t process)
{
    size_t low = 0, high = pool.step_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (pool.steps[middle].process < process)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Each process that CRIU creates calls this right after it has forked its children
 * (restore_pgid() in criu/cr-restore.c). */
EXPORTED pid_t getpgrp(void)
{
    uint32_t process = (uint32_t)getpid();
    size_t first = hook_fire(HOOK_FORKED) ? find_first_pool_step(process) : pool.step_count;

    while (first < pool.step_count && pool.steps[first].process == process) {
        size_t end = first + 1;

        while (end < pool.step_count && pool.steps[end].action != POOL_MAPPING)
            end++;
        complete_prepared_mapping(&pool.steps[first], end - first);
        first = end;
    }
    return getpgid(0);
}
