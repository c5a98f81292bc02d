/* SPDX-License-Identifier: Apache-2.0 */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/gpu-memory.h"
#include "host/gpu/worker/leaf.h"

void device_leaves_init(struct device_leaves *leaves)
{
    *leaves = (struct device_leaves){.space = allocate(worker_message_space())};
}

void device_leaves_done(struct device_leaves *leaves)
{
    for (size_t i = 0; i < leaves->count; i++)
        leaf_done(&leaves->leaves[i].process);
    free(leaves->leaves);
    free(leaves->space);
    *leaves = (struct device_leaves){.count = 0};
}

/* Adds the leaf for a path and a GPU, unless it exists. It is not started yet. Pointers to other
 * leaves become invalid. */
static int leaf_add(struct device_leaves *leaves, unsigned path, unsigned gpu, struct error *error)
{
    for (size_t i = 0; i < leaves->count; i++) {
        if (leaves->leaves[i].path == path && leaves->leaves[i].gpu == gpu)
            return 0;
    }
    if (ARRAY_GROW(leaves->leaves, leaves->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many GPUs");
    leaves->leaves[leaves->count++] =
        (struct device_leaf){.path = path, .gpu = gpu, .process = LEAF_INIT};
    return 0;
}

static int leaves_add_all(struct device_leaves *leaves, const struct worker_request *request,
                          struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < request->count; i++)
        r = leaf_add(leaves, request->processes[i].path, request->processes[i].gpu, error);
    return r;
}

/* Reports how a leaf has ended, and reaps it. */
static int leaf_died(struct device_leaf *leaf, struct error *error)
{
    int status = 0;

    leaf->dead = true;
    leaf->started = false;
    if (leaf->process.pid > 0 && waitpid(leaf->process.pid, &status, 0) == leaf->process.pid)
        leaf->process.pid = -1;
    leaf_done(&leaf->process);
    if (WIFSIGNALED(status))
        (void)error_set(error, "cuda-worker-died", 0,
                        "The CUDA worker was ended by signal %d (%s) inside the vendor's library",
                        WTERMSIG(status), strsignal(WTERMSIG(status)));
    else
        (void)error_set(error, "cuda-worker-died", 0,
                        "The CUDA worker ended unexpectedly (exit status %d)", WEXITSTATUS(status));
    return -EPIPE;
}

/* Waits for a leaf's answer to its last request. `ret_answer` points into `space`. */
static int leaf_await(struct device_leaf *leaf, void *space, struct worker_answer *ret_answer,
                      struct error *error)
{
    int result, r;

    r = worker_answer_receive(leaf->process.socket, space, IPC_WAIT_FOREVER, &result, ret_answer,
                              error);
    return r < 0 ? leaf_died(leaf, error) : result;
}

static int leaf_require(struct device_leaf *leaf, void *space, bool again, struct error *error)
{
    struct worker_answer answer;
    int r;

    if (leaf->started)
        return 0;
    /* After a crash in the vendor's library, another leaf is only started to bring processes
     * back. */
    if (leaf->dead && !again) {
        (void)error_set(error, "cuda-worker-died", 0, "The CUDA worker has died before");
        return -EPIPE;
    }
    r = leaf_start(device_leaf_serve, NULL, LEAF_DIES_WITH_PARENT, &leaf->process, error);
    if (r < 0)
        return r;
    /* A new leaf reports by itself whether it could load the driver. */
    r = leaf_await(leaf, space, &answer, error);
    leaf->started = r == 0;
    if (r < 0 && !leaf->dead)
        leaf_done(&leaf->process);
    if (r == 0)
        leaf->dead = false;
    return r;
}

int device_leaves_start(struct device_leaves *leaves, struct error *error)
{
    int r = leaf_add(leaves, 0, 0, error);

    return r < 0 ? r : leaf_require(&leaves->leaves[0], leaves->space, false, error);
}

void device_leaves_detach(struct device_leaves *leaves)
{
    const struct worker_request request = {.step = STEP_DETACH, .directory = -1};

    for (size_t i = 0; i < leaves->count; i++) {
        if (leaves->leaves[i].started)
            (void)worker_request_send(leaves->leaves[i].process.socket, &request);
    }
}

/* Sends a leaf the part of the request with its processes. Returns 1, or 0 if it has none. */
static int part_begin(struct device_leaves *leaves, struct device_leaf *leaf,
                      const struct worker_request *request, struct error *error)
{
    CLEANUP(free_ptr)
    struct cuda_process *processes = allocate((request->count + 1) * sizeof *processes);
    struct worker_request part = *request;
    int r;

    part.processes = processes;
    part.count = 0;
    for (size_t i = 0; i < request->count; i++) {
        if (request->processes[i].path == leaf->path && request->processes[i].gpu == leaf->gpu)
            processes[part.count++] = request->processes[i];
    }
    if (part.count == 0)
        return 0;
    r = leaf_require(leaf, leaves->space, request->step == STEP_ABORT, error);
    if (r < 0)
        return r;
    r = worker_request_send(leaf->process.socket, &part);
    if (r == -E2BIG)
        return error_set(error, "cuda-too-many", E2BIG, "Too many processes use GPUs");
    return r < 0 ? leaf_died(leaf, error) : 1;
}

/* Copies the processes of a leaf's answer to their positions in the request. */
static void answer_merge(const struct worker_request *request, const struct worker_answer *part,
                         struct cuda_process *found, struct worker_answer *answer)
{
    for (size_t i = 0; i < part->count; i++) {
        for (size_t k = 0; k < request->count; k++) {
            if (request->processes[k].pid == part->processes[i].pid)
                found[k] = part->processes[i];
        }
    }
    answer->seconds += part->seconds;
    if (part->fd >= 0)
        answer->fd = part->fd;
}

static void answer_close_gaps(struct cuda_process *found, size_t count,
                              struct worker_answer *answer)
{
    answer->processes = found;
    answer->count = 0;
    for (size_t i = 0; i < count; i++) {
        if (found[i].pid > 0)
            found[answer->count++] = found[i];
    }
}

/* The progress of each leaf with its part of a request. */
struct part_state {
    int begun; /* result of part_begin() */
    bool done;
};

/* Undoes the step in the leaves in which it has succeeded. Returns whether all of them did. */
static bool parts_take_back(struct device_leaves *leaves, const struct worker_request *request,
                            enum worker_step inverse, const struct part_state *parts)
{
    struct worker_request back = *request;
    struct worker_answer ignored;
    bool all = true;

    back.step = inverse;
    back.text = NULL;
    for (size_t i = 0; i < leaves->count; i++) {
        int r = parts[i].done ? part_begin(leaves, &leaves->leaves[i], &back, NULL) : 0;

        if (r > 0)
            r = leaf_await(&leaves->leaves[i], leaves->space, &ignored, NULL);
        all = all && r >= 0;
    }
    return all;
}

int device_leaves_do(struct device_leaves *leaves, const struct worker_request *request,
                     enum worker_step inverse, struct worker_answer *ret_answer,
                     struct error *error)
{
    CLEANUP(free_ptr) struct cuda_process *found = allocate((request->count + 1) * sizeof *found);
    CLEANUP(free_ptr) struct part_state *parts = NULL;
    struct worker_answer answer = {.fd = -1};
    int first = leaves_add_all(leaves, request, error);
    bool lost = false;

    /* The step is started in all leaves before the first answer is waited for, so that the GPUs
     * work at the same time. */
    parts = allocate((leaves->count + 1) * sizeof *parts);
    for (size_t i = 0; first == 0 && i < leaves->count; i++) {
        parts[i].begun = part_begin(leaves, &leaves->leaves[i], request, error);
        first = parts[i].begun < 0 ? parts[i].begun : 0;
    }
    for (size_t i = 0; i < leaves->count; i++) {
        CLEANUP(error_done) struct error own = ERROR_INIT;
        struct worker_answer part = {.fd = -1};
        int r;

        if (parts[i].begun <= 0)
            continue;
        /* Also after a failure: an unread answer would be taken for that of the next request. */
        r = leaf_await(&leaves->leaves[i], leaves->space, &part, &own);
        parts[i].done = r == 0;
        /* A leaf that has died, or could not undo its part, leaves processes as they are. */
        lost = lost || r == -EPIPE || r == -EUCLEAN;
        if (r == 0)
            answer_merge(request, &part, found, &answer);
        if (r < 0 && first == 0) {
            first = r;
            error_move(error, &own);
        }
    }
    if (first < 0 && inverse && (!parts_take_back(leaves, request, inverse, parts) || lost))
        first = -EUCLEAN; /* the broker has to bring the processes back later */
    if (first < 0 || !ret_answer)
        return first;
    answer_close_gaps(STEAL_PTR(found), request->count, &answer);
    *ret_answer = answer;
    return 0;
}

/* Returns the minor number of the GPU on which a process has most memory, or -1. A process usually
 * has all GPUs open that it can see, so the first one of these counts only if NVML knows nothing.
 */
static int find_main_gpu(const struct cuda_devices *devices, pid_t pid)
{
    int minors[CUDA_GPUS_MAX], minor = -1;
    uint64_t most = 0;

    for (size_t i = 0; i < devices->count; i++) {
        uint64_t bytes = cuda_memory_of(devices, pid, i);

        if (bytes <= most)
            continue;
        most = bytes;
        minor = devices->gpus[i].minor;
    }
    if (minor < 0 && cuda_process_minors("/proc", pid, minors, CUDA_GPUS_MAX) > 0)
        minor = minors[0];
    return minor;
}

/* Numbers the GPUs in the order in which the processes use them. So a tree with one GPU has one
 * leaf, whichever GPU it is. A process that has no GPU open yet belongs to the first. */
static void number_gpus(const struct worker_answer *answer)
{
    CLEANUP(free_ptr) struct cuda_devices *devices = allocate(sizeof *devices);
    struct cuda_process *processes = answer->processes;
    int seen[CUDA_GPUS_MAX];
    unsigned count = 0;

    if (answer->count < 2)
        return;
    (void)cuda_devices_probe(devices, NULL);
    for (size_t i = 0; i < answer->count; i++) {
        int minor = find_main_gpu(devices, processes[i].pid);
        unsigned gpu = 0;

        if (device_path_at(processes[i].path)->one_leaf || minor < 0)
            continue;
        while (gpu < count && seen[gpu] != minor)
            gpu++;
        if (gpu == CUDA_GPUS_MAX)
            continue;
        if (gpu == count)
            seen[count++] = minor;
        processes[i].gpu = gpu;
    }
}

/* Asks the paths in turn, and begins with the last one. */
int device_leaves_inspect(struct device_leaves *leaves, const struct cuda_process *processes,
                          size_t count, struct worker_answer *ret_answer, struct error *error)
{
    CLEANUP(free_ptr) struct cuda_process *found = allocate((count + 1) * sizeof *found);
    CLEANUP(free_ptr) struct cuda_process *left = allocate((count + 1) * sizeof *left);
    const struct worker_request whole = {.processes = processes, .count = count};
    struct worker_answer answer = {.fd = -1};
    size_t path = 0;

    while (device_path_at(path))
        path++;
    /* The first path works for every process with CUDA state. It gets the rest. */
    while (path-- > 0) {
        struct worker_request request = {.step = STEP_INSPECT, .processes = left, .directory = -1};
        const char *opt_in = device_path_at(path)->opt_in;
        struct worker_answer part;
        int r;

        if (opt_in && !text_equal(getenv(opt_in), "1"))
            continue;
        for (size_t i = 0; i < count; i++) {
            if (found[i].pid == 0)
                left[request.count++] =
                    (struct cuda_process){.pid = processes[i].pid, .path = (unsigned)path};
        }
        r = device_leaves_do(leaves, &request, 0, &part, error);
        if (r < 0)
            return r;
        answer_merge(&whole, &part, found, &answer);
        free(part.processes);
    }
    answer_close_gaps(STEAL_PTR(found), count, &answer);
    number_gpus(&answer);
    *ret_answer = answer;
    return 0;
}
