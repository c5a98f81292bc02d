/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/load.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/bulk/load.h"
#include "data/copy/engine.h"
#include "data/copy/helper.h"
#include "host/criu/images/memory.h"
#include "host/gpu/driver/huge-pages.h"
#include "host/memory/huge-pages.h"

enum { HUGE_PAGES_MINIMUM = 256 << 20 /* for less, the machine's setting stays as it is */ };

struct destination {
    pid_t pid;
    uint64_t start_time;
    uint64_t owner;
    struct criu_memory_area *areas;
    size_t count;
    atomic_bool small_pages; /* it does not get huge ones */
};

/* The kernel reuses the pid of a process that has ended, and an attacker may wait for that. The
 * pidfd and the start time make sure that memory only goes to the process that was restored. */
struct open_process {
    const struct loading *loading;
    struct destination *destination;
    int pidfd;
    struct collapse_pace pace;
};

struct loading {
    const struct memory_load *load;
    struct destination *destinations;
    size_t count;
    const struct extent *first, *end; /* the extents that are loaded */
    uint64_t total;                   /* their bytes */
};

static int compare_owners(const void *a, const void *b)
{
    const struct destination *x = a, *y = b;

    return x->owner == y->owner ? 0 : x->owner < y->owner ? -1 : 1;
}

static const struct criu_memory_area *find_area(const struct destination *destination,
                                                uint64_t address)
{
    size_t low = 0, high = destination->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (destination->areas[middle].end <= address)
            low = middle + 1;
        else
            high = middle;
    }
    return low < destination->count && destination->areas[low].start <= address
               ? &destination->areas[low]
               : NULL;
}

static struct destination *find_destination(const struct loading *loading,
                                            const struct extent *extent)
{
    const struct destination key = {.owner = extent->owner};
    struct destination *destination =
        bsearch(&key, loading->destinations, loading->count, sizeof key, compare_owners);
    const struct criu_memory_area *area =
        destination ? find_area(destination, extent->start) : NULL;

    /* The index is untrusted input, and not every address is safe to write to: CRIU's restorer
     * still runs in the process, with CRIU's rights, in a gap between the mappings. So an extent
     * must lie within one mapping of its kind, as CRIU's own images describe it. */
    if (!area || area->shared != (extent->kind == EXTENT_SHARED))
        return NULL;
    return extent->length <= area->end - extent->start ? destination : NULL;
}

/* Returns where an extent begins in the destination that find_destination() has returned. */
static uint64_t find_address(const struct destination *destination, const struct extent *extent)
{
    const struct criu_memory_area *area = find_area(destination, extent->start);

    return area->address + (extent->start - area->start);
}

static int write_process_memory(const struct destination *destination, const struct extent *extent,
                                const char *data, struct error *error)
{
    uint64_t address = find_address(destination, extent);

    /* The kernel may write less than requested, so this repeats the call. */
    for (uint64_t done = 0; done < extent->length;) {
        struct iovec from = {(char *)(uintptr_t)data + done, extent->length - done};
        struct iovec to = {(void *)(uintptr_t)(address + done), from.iov_len};
        ssize_t n = process_vm_writev(destination->pid, &from, 1, &to, 1, 0);

        if (n <= 0) {
            CLEANUP(free_ptr) char *name = extent_describe(extent);

            return error_set(error, "memory-refused", n < 0 ? errno : EFAULT,
                             "Can't restore the %s", name);
        }
        done += (uint64_t)n;
    }
    return 0;
}

static void close_open_process(struct open_process *open_process)
{
    close_fd(&open_process->pidfd);
}

/* Opens the destination unless it is the one that is open already, and checks that it still
 * lives. */
static int verify_process(struct open_process *open_process, struct destination *destination,
                          struct error *error)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT;
    int r;

    if (open_process->destination != destination) {
        close_open_process(open_process);
        open_process->pidfd = (int)syscall(SYS_pidfd_open, destination->pid, 0);
        r = process_read(destination->pid, &process, error);
        if (r < 0)
            return r;
        if (process.start_time != destination->start_time)
            return error_set(error, "process-gone", ESRCH,
                             "Can't restore memory of process %d: it has ended",
                             (int)destination->pid);
        open_process->destination = destination;
    }
    /* Signal 0 delivers nothing, and fails for a process that has ended. */
    return syscall(SYS_pidfd_send_signal, open_process->pidfd, 0, NULL, 0) == 0
               ? 0
               : error_set(error, "process-gone", errno, "Can't restore memory of process %d",
                           (int)destination->pid);
}

static int select_memory(void *context, const struct extent *extent, struct error *error)
{
    const struct loading *loading = context;
    CLEANUP(free_ptr) char *name = NULL;

    if (extent < loading->first || extent >= loading->end)
        return 0;
    if (find_destination(loading, extent))
        return 1;
    name = extent_describe(extent);
    (void)error_set(error, "snapshot-extents", 0, "No restored process has %s", name);
    return -EBADMSG;
}

static int open_memory_thread(void *context, unsigned index, const atomic_bool *stop,
                              void **ret_thread, struct error *error)
{
    struct open_process *open_process = allocate(sizeof *open_process);

    (void)index;
    (void)stop;
    (void)error;
    *open_process = (struct open_process){.loading = context, .pidfd = -1};
    *ret_thread = open_process;
    return 0;
}

static int close_memory_thread(void *thread, struct error *error)
{
    (void)error;
    close_open_process(thread);
    free(thread);
    return 0;
}

static int write_memory_extent(void *thread, const struct extent *extent, const void *data,
                               struct error *error)
{
    struct open_process *open_process = thread;
    struct destination *destination = find_destination(open_process->loading, extent);
    int r;

    if (!data) /* a new mapping already reads as zero */
        return 0;
    r = verify_process(open_process, destination, error);
    return r < 0 ? r : write_process_memory(destination, extent, data, error);
}

/* Returns how many extents from the first one on fill memory of one process without a gap. */
static size_t count_adjacent(const struct extent *extents, size_t count)
{
    size_t n = 0;

    while (n < count && extents[n].form != EXTENT_ZERO && extents[n].owner == extents[0].owner &&
           (n == 0 || extents[n].start == extents[n - 1].start + extents[n - 1].length))
        n++;
    return n;
}

/* Gets huge pages for memory that these extents will fill completely. */
static int prepare_pages(void *thread, const struct extent *extents, size_t count,
                         struct error *error)
{
    struct open_process *open_process = thread;
    size_t adjacent;
    int r = 0;

    for (size_t i = 0; r == 0 && i < count; i += adjacent ? adjacent : 1) {
        struct extent whole = extents[i];
        struct destination *destination;
        uint64_t address;

        adjacent = count_adjacent(extents + i, count - i);
        if (adjacent == 0)
            continue;
        whole.length =
            extents[i + adjacent - 1].start + extents[i + adjacent - 1].length - whole.start;
        destination = find_destination(open_process->loading, &whole);
        if (!destination || atomic_load(&destination->small_pages))
            continue;
        address = find_address(destination, &whole);
        r = verify_process(open_process, destination, error);
        if (r == 0 && huge_pages_provide(&open_process->pace, destination->pid, open_process->pidfd,
                                         address, address + whole.length) < 0)
            atomic_store(&destination->small_pages, true);
    }
    return r;
}

static void free_destinations(struct loading *loading)
{
    for (size_t i = 0; i < loading->count; i++)
        free(loading->destinations[i].areas);
    free(loading->destinations);
}

static int find_destinations(struct loading *loading, struct error *error)
{
    const struct memory_load *load = loading->load;

    loading->destinations = calloc(load->count + 1, sizeof *loading->destinations);
    if (!loading->destinations)
        return error_set(error, "out-of-memory", ENOMEM, "Too many processes");
    for (size_t i = 0; i < load->count; i++) {
        struct destination *destination = &loading->destinations[loading->count];
        CLEANUP(free_ptr)
        char *image = text_format("mm-%d.img", (int)load->processes[i].inner);
        int r;

        if (faccessat(load->images, image, F_OK, 0) < 0)
            continue; /* CRIU did not restore it, or it had ended when it was saved */
        loading->count++;
        *destination = (struct destination){.pid = load->processes[i].pid,
                                            .start_time = load->processes[i].start_time,
                                            .owner = (uint64_t)load->processes[i].inner};
        r = criu_images_writable_memory(load->images, load->processes[i].inner, &destination->areas,
                                        &destination->count, error);
        if (r < 0)
            return r;
    }
    qsort(loading->destinations, loading->count, sizeof *loading->destinations, compare_owners);
    return 0;
}

/* Each set of forked pages is a destination, with its slots as the areas. */
static int find_pool_destinations(struct loading *loading, struct error *error)
{
    const struct memory_load *load = loading->load;
    const struct fork_pool *pool = load->pool;
    struct destination *destination = NULL;

    loading->destinations = calloc(pool->slot_count + 1, sizeof *loading->destinations);
    if (!loading->destinations)
        return error_set(error, "out-of-memory", ENOMEM, "Too many mappings");
    for (size_t i = 0; i < pool->slot_count; i++) {
        const struct pool_step *slot = &pool->slots[i];

        if (!destination || destination->owner != slot->set) {
            destination = &loading->destinations[loading->count++];
            *destination = (struct destination){.pid = load->processes->pid,
                                                .start_time = load->processes->start_time,
                                                .owner = slot->set};
        }
        if (ARRAY_GROW(destination->areas, destination->count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many mappings");
        destination->areas[destination->count++] = (struct criu_memory_area){
            .start = slot->start, .end = slot->end, .address = load->pool_address + slot->offset};
    }
    return 0;
}

/* Allocates one small page at an address within an extent. */
static int touch_extent(const struct loading *loading, struct extent extent, uint64_t address,
                        struct open_process *open_process, struct error *error)
{
    struct destination *destination = find_destination(loading, &extent);
    int r;

    if (!destination) /* select_memory() reports it */
        return 0;
    extent.start = address;
    extent.length = 1;
    r = verify_process(open_process, destination, error);
    return r < 0 ? r : write_process_memory(destination, &extent, "", error);
}

/*
 * With the setting "always", the first write to each aligned 2 MiB allocates all of them. So a
 * process with sparse memory could need many times more than before. But the kernel does not do
 * that where a small page exists, so one is allocated on both sides of each gap in the data.
 */
static int keep_gaps_unallocated(const struct loading *loading, struct error *error)
{
    CLEANUP(close_open_process) struct open_process open_process = {.pidfd = -1};
    struct extent previous = {.length = 0};

    for (const struct extent *extent = loading->first;; extent++) {
        bool more = extent < loading->end && extent->kind != EXTENT_SHARED;
        uint64_t end = previous.start + previous.length;
        bool gap = !more || extent->owner != previous.owner || extent->start != end;
        int r;

        if (more && extent->form == EXTENT_ZERO)
            continue;
        r = gap && end % HUGE_PAGE ? touch_extent(loading, previous, end - 1, &open_process, error)
                                   : 0;
        if (r == 0 && gap && more && extent->start % HUGE_PAGE)
            r = touch_extent(loading, *extent, extent->start, &open_process, error);
        if (r < 0 || !more)
            return r;
        previous = *extent;
    }
}

static int run_memory_load(void *context, const struct progress *progress, struct error *error)
{
    const struct loading *loading = context;
    /* A few threads ask for huge pages themselves (data/copy/collapse.h). */
    bool collapses = copy_threads(0) <= COLLAPSE_THREADS_MAXIMUM && huge_pages_on_request();
    const struct bulk_load load = {.filter = select_memory,
                                   .sink = {.open = open_memory_thread,
                                            .close = close_memory_thread,
                                            .prepare = collapses ? prepare_pages : NULL,
                                            .write = write_memory_extent},
                                   .context = context,
                                   .access = BLOB_QUEUED,
                                   .progress = progress};

    return bulk_load(loading->load->bulk, &load, error);
}

/* Finds the extents to load, and adds up their bytes. The index is sorted by kind. */
static void find_extents(struct loading *loading)
{
    const unsigned lowest = loading->load->pool ? EXTENT_FORKED : EXTENT_PROCESS;
    const unsigned highest = loading->load->pool ? EXTENT_FORKED : EXTENT_SHARED;
    const struct extent_index *index = &loading->load->bulk->index;

    for (size_t i = 0; i < index->count && index->extents[i].kind <= highest; i++) {
        if (index->extents[i].kind < lowest)
            continue;
        loading->first = loading->first ? loading->first : &index->extents[i];
        loading->end = &index->extents[i + 1];
        loading->total += index->extents[i].length;
    }
}

int memory_load(const struct memory_load *load, const struct progress *progress,
                struct error *error)
{
    CLEANUP(free_destinations)
    struct loading loading = {.load = load};
    CLEANUP(huge_pages_end) struct huge_pages huge_pages = HUGE_PAGES_INIT;
    int r;

    find_extents(&loading);
    if (loading.total == 0)
        return 0;
    r = load->pool ? find_pool_destinations(&loading, error) : find_destinations(&loading, error);
    if (r < 0)
        return r;
    /* Many threads can't ask for huge pages themselves (data/copy/collapse.h). */
    if (load->may_enable_huge_pages && loading.total >= HUGE_PAGES_MINIMUM &&
        huge_pages_on_request()) {
        r = keep_gaps_unallocated(&loading, error);
        if (r < 0)
            return r;
        huge_pages = huge_pages_begin(HUGE_PAGES_SETTING);
        (void)huge_pages; /* its end matters */
    }
    r = helper_run(run_memory_load, &loading, progress, error);
    if (r == 0)
        progress_update(progress, loading.total, loading.total);
    return r;
}
