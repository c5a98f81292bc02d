/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/prefault.h"

#include <pthread.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "base/proc/process.h"
#include "data/copy/collapse.h"
#include "data/copy/engine.h"
#include "data/copy/thread-pool.h"

enum {
    RANGE_MINIMUM = 128 << 20, /* more than a thread's stack, or an arena of malloc(3) */
    POLL_MSEC = 2,
    STATM_MAXIMUM = 256,
    STATM_DATA_FIELD = 6,
};

struct prefault {
    pid_t pid;
    int directory; /* /proc/PID */
    void *unreadable;
    struct mapping_table known; /* mappings that are not new */
    uint64_t known_bytes;       /* their private writable memory */
    pthread_t thread;
    bool started;
    atomic_bool ended;

    /* The range that the threads work on. */
    uint64_t start, end;
    atomic_uint_least64_t taken; /* bytes, from the end */
};

/*
 * The kernel refuses MADV_POPULATE_WRITE for another process, a read gets only the shared page of
 * zeros, and a write could destroy what the driver has copied meanwhile. But process_vm_writev(2)
 * faults up to 4 MiB of the target in before it reads its source. With a source that can't be read,
 * it then fails without having written anything (mm/process_vm_access.c).
 */
static void fault_in(const struct prefault *prefault, pid_t pid, uint64_t address, size_t length)
{
    const struct iovec from = {prefault->unreadable, 1}, to = {(void *)(uintptr_t)address, length};

    (void)process_vm_writev(pid, &from, 1, &to, 1, 0);
}

/* No manual promises that a failed copy leaves its target alone, so this tries it. */
static bool fault_in_is_harmless(const struct prefault *prefault)
{
    volatile char byte = 1;

    fault_in(prefault, getpid(), (uintptr_t)&byte, 1);
    return byte == 1;
}

static int run_prefault_thread(void *context, unsigned index, const atomic_bool *stop,
                               struct error *error)
{
    struct prefault *prefault = context;

    (void)index;
    (void)stop;
    (void)error;
    while (!atomic_load(&prefault->ended)) {
        uint64_t taken = atomic_fetch_add(&prefault->taken, HUGE_PAGE) + HUGE_PAGE;

        if (taken > prefault->end - prefault->start)
            break;
        /* From the end, because the kernel populates the mapping from its beginning. */
        fault_in(prefault, prefault->pid, prefault->end - taken, HUGE_PAGE);
    }
    return 0;
}

static void prefault_range(struct prefault *prefault, uint64_t start, uint64_t end)
{
    if (end < start + RANGE_MINIMUM)
        return;
    prefault->start = start;
    prefault->end = end / HUGE_PAGE * HUGE_PAGE;
    atomic_store(&prefault->taken, 0);
    (void)parallel_run(copy_threads(0) - 1, run_prefault_thread, prefault, NULL);
}

/* The kernel merges a new mapping with its neighbours, whose unused pages must stay unallocated. */
static void prefault_new_parts(struct prefault *prefault, const struct mapping *mapping)
{
    uint64_t start = mapping->start;

    for (size_t i = 0; i < prefault->known.count; i++) {
        const struct mapping *old = &prefault->known.mappings[i];

        if (old->end > start && old->start < mapping->end) {
            prefault_range(prefault, start, old->start);
            start = old->end;
        }
    }
    prefault_range(prefault, start, mapping->end);
}

/* Returns the size of all private writable mappings, without reading their list
 * (proc_pid_statm(5)). */
static uint64_t read_data_bytes(int directory)
{
    CLEANUP(free_ptr) char *text = NULL;
    uint64_t pages = 0;
    char *next;

    if (file_read(directory, "statm", STATM_MAXIMUM, &text, NULL) < 0)
        return 0;
    next = text;
    for (int i = 0; i < STATM_DATA_FIELD; i++)
        pages = strtoull(next, &next, 10);
    return pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

static bool is_stopped_by_tracer(int directory)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT;

    return process_read_at(directory, &process, NULL) == 0 && process.state == 't';
}

static void *watch_mappings(void *context)
{
    struct prefault *prefault = context;

    (void)pthread_setname_np(pthread_self(), "cuda-prefault");
    for (; !atomic_load(&prefault->ended); clock_sleep_msec(POLL_MSEC)) {
        uint64_t bytes = read_data_bytes(prefault->directory);
        struct mapping_table table;

        if (bytes < prefault->known_bytes + RANGE_MINIMUM)
            continue;
        if (mapping_table_read_at(prefault->directory, &table, NULL) < 0)
            break;
        /* The program runs again if its tracer was killed. */
        if (!is_stopped_by_tracer(prefault->directory))
            atomic_store(&prefault->ended, true);
        for (size_t i = 0; i < table.count && !atomic_load(&prefault->ended); i++) {
            const struct mapping *mapping = &table.mappings[i];

            if (mapping->kind == MAPPING_ANONYMOUS && mapping->writable &&
                mapping->end - mapping->start >= RANGE_MINIMUM)
                prefault_new_parts(prefault, mapping);
        }
        mapping_table_done(&prefault->known);
        prefault->known = table;
        prefault->known_bytes = bytes;
    }
    return NULL;
}

struct prefault *prefault_start(pid_t pid)
{
    struct prefault *prefault = allocate(sizeof *prefault);

    prefault->pid = pid;
    prefault->directory = -1;
    prefault->unreadable = mmap(NULL, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (copy_threads(0) > 1 && prefault->unreadable != MAP_FAILED &&
        fault_in_is_harmless(prefault) && process_open(pid, &prefault->directory, NULL) == 0 &&
        is_stopped_by_tracer(prefault->directory) &&
        mapping_table_read_at(prefault->directory, &prefault->known, NULL) == 0) {
        prefault->known_bytes = read_data_bytes(prefault->directory);
        prefault->started = pthread_create(&prefault->thread, NULL, watch_mappings, prefault) == 0;
    }
    if (!prefault->started)
        prefault_free(STEAL_PTR(prefault));
    return prefault;
}

void prefault_free(struct prefault *prefault)
{
    if (!prefault)
        return;
    atomic_store(&prefault->ended, true);
    if (prefault->started)
        (void)pthread_join(prefault->thread, NULL);
    if (prefault->unreadable != MAP_FAILED)
        (void)munmap(prefault->unreadable, 1);
    mapping_table_done(&prefault->known);
    close_fd(&prefault->directory);
    free(prefault);
}
