/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether a checkpoint has the memory that it needs. Where memory runs out, the kernel kills
 * the largest process, which is one of the source. So all that the checkpoint takes is added up
 * here, and its buffers get only what is left (data/pack/write/budget.h).
 */
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "base/proc/maps.h"
#include "data/copy/engine.h"
#include "data/pack/write/packer.h"
#include "operations/capture/preflight/inspection.h"
#include "operations/capture/preflight/snapshot-size.h"

enum {
    BASE_BYTES = 20 << 20,     /* CRIU, the helpers, and a reserve */
    PROCESS_BYTES = 256 << 10, /* its images */
    COPY_THREAD_BYTES = 2 << 20,
    LISTS_SHARE = 512,         /* of the saved memory: CRIU's lists of pages, and the extents */
    CONTEXT_BYTES = 600 << 20, /* what the driver keeps of a CUDA context in host memory */
    SHARD_BYTES = 128 << 20,   /* what the file of a shard has while it passes to the packer */
};

/* Returns the bytes that the driver copies into the processes of the source. */
static uint64_t estimate_staged_bytes(const struct preflight_request *request)
{
    const uint64_t contexts = request->cuda ? request->cuda->count : 0;

    return request->device_memory_staged ? request->device_memory
                                         : MIN(request->device_memory, contexts * CONTEXT_BYTES);
}

/* Returns what is written to a store that keeps its files in memory. */
static uint64_t estimate_tmpfs_bytes(const struct preflight_request *request,
                                     struct snapshot_size size)
{
    uint64_t streamed;

    if (!request->streams)
        return snapshot_size_sum(&size, request->device_memory);
    streamed = size.bulk + request->device_memory;
    size.memory -= size.bulk;
    return snapshot_size_sum(&size, request->device_memory_stored
                                        ? streamed
                                        : MIN(streamed, (uint64_t)copy_threads(0) * SHARD_BYTES));
}

/* Returns the bytes that the processes of the checkpoint need at least. */
static uint64_t estimate_own_bytes(const struct inspection *inspection,
                                   const struct snapshot_size *size)
{
    const struct preflight_request *request = inspection->request;
    const uint64_t saved = snapshot_size_sum(size, request->device_memory);
    const uint64_t gpu_worker =
        request->device_memory_staged ? 0 : MIN(request->device_memory, CONTEXT_BYTES);

    return BASE_BYTES + inspection->count * PROCESS_BYTES +
           (uint64_t)copy_threads(0) * COPY_THREAD_BYTES + saved / LISTS_SHARE + gpu_worker +
           (request->streams ? packer_least_memory(saved) : 0);
}

/* A source that ends may be saved because memory is short, so that checkpoint is only warned. */
static void report_shortage(struct inspection *inspection, uint64_t needed, uint64_t free,
                            bool is_limited)
{
    CLEANUP(free_ptr) char *needed_text = text_bytes(needed), *free_text = text_bytes(free);

    finding_add(inspection, "host-memory",
                inspection->request->leave_running ? PREFLIGHT_REFUSE : PREFLIGHT_WARN, NULL, NULL,
                "saving needs %s of memory, and only %s are free %s", needed_text, free_text,
                is_limited ? "below the memory limit" : "on the machine");
}

/* `below_limits`: what the control groups of this process leave. */
static uint64_t count_free_bytes(const struct inspection *inspection, uint64_t below_limits,
                                 uint64_t machine)
{
    /* An agent has limits of its own, against which the memory of the source does not count. */
    if (below_limits < machine && !cgroups_are_shared(inspection->processes[0].directory))
        below_limits += estimate_staged_bytes(inspection->request);
    return MIN(below_limits, machine);
}

void check_memory(struct inspection *inspection)
{
    const struct preflight_request *request = inspection->request;
    const uint64_t staged = estimate_staged_bytes(request);
    const uint64_t of_source = staged ? cgroup_memory_left(request->root).hard : UINT64_MAX;
    const uint64_t machine = memory_available();
    const struct memory_left group = cgroup_memory_left(getpid());
    const struct memory_left awake =
        request->awake_free_memory.hard ? request->awake_free_memory : group;
    const uint64_t free = count_free_bytes(inspection, MIN(group.hard, awake.hard), machine);
    const uint64_t usable = count_free_bytes(inspection, MIN(group.soft, awake.soft), machine);
    uint64_t needed;
    struct snapshot_size size;

    snapshot_size_estimate(inspection, &size);
    needed = estimate_own_bytes(inspection, &size) + staged;
    /* Hooks may make the snapshot much smaller. */
    if (!request->lasting_only && store_is_in_memory(request)) {
        /* Refining reads memory of the processes, so it is only done if it matters. */
        if (needed + estimate_tmpfs_bytes(request, size) > free / 2)
            (void)snapshot_size_refine(inspection, &size);
        needed += estimate_tmpfs_bytes(request, size);
    }
    inspection->report.spare_memory = usable - MIN(usable, needed);
    if (needed > free)
        report_shortage(inspection, needed, free, group.hard < machine);
    else if (staged > of_source)
        report_shortage(inspection, staged, of_source, true);
}
