/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/worker/leaf.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"

/* A process that can't use this path is no error, and not in the answer. */
static int processes_inspect(const struct cuda_driver *driver, const struct worker_request *request,
                             struct worker_answer *answer, struct error *error)
{
    for (size_t i = 0; i < request->count; i++) {
        struct cuda_process found = request->processes[i];
        struct error own = ERROR_INIT;
        int r = device_path_at(found.path)->inspect(driver, found.pid, &found.restore_tid, &own);

        /* An error of a process that is about to end does not matter. */
        if (r < 0 && r != -ENODATA && !process_is_ending(found.pid)) {
            error_move(error, &own);
            return r;
        }
        error_done(&own);
        if (r == 0)
            answer->processes[answer->count++] = found;
    }
    return 0;
}

static int processes_states(const struct cuda_driver *driver, const struct worker_request *request,
                            struct worker_answer *answer, struct error *error)
{
    for (size_t i = 0; i < request->count; i++) {
        struct cuda_process process = request->processes[i];
        stasis_cu_process_state state;
        int r = cuda_get_state(driver, process.pid, &state, error);

        if (r < 0)
            return r;
        /* Answers are lists of processes. This member carries the number that was asked for. */
        process.restore_tid = (pid_t)state;
        answer->processes[answer->count++] = process;
    }
    return 0;
}

static int processes_admit_calls(const struct device_path_ops *path,
                                 const struct device_group *group, struct worker_answer *answer,
                                 struct error *error)
{
    CLEANUP(free_ptr) int *values = allocate((group->count + 1) * sizeof *values);
    int r;

    for (size_t i = 0; i < group->count; i++)
        values[i] = group->processes[i].restore_tid;
    r = path->admit_calls(group, values, error);
    for (size_t i = 0; r == 0 && i < group->count; i++) {
        answer->processes[i] = group->processes[i];
        answer->processes[i].restore_tid = values[i];
        answer->count++;
    }
    return r;
}

static int load_devices(const struct device_path_ops *path, const struct device_group *group,
                        const struct worker_request *request, struct error *error)
{
    CLEANUP(cuda_device_map_done) struct cuda_device_map map = CUDA_DEVICE_MAP_INIT;
    int r = cuda_device_map_parse(request->text, &map, error);

    return r < 0 ? r : path->load(group, request->directory, &map, error);
}

static int prepare_load(const struct cuda_driver *driver, const struct worker_request *request,
                        struct error *error)
{
    CLEANUP(cuda_device_map_done) struct cuda_device_map map = CUDA_DEVICE_MAP_INIT;
    const struct device_path_ops *path =
        request->count > 0 ? device_path_at(request->processes[0].path) : NULL;
    int r = cuda_device_map_parse(request->text, &map, error);

    if (r == 0 && path && path->check)
        r = path->check(driver, error);
    if (r < 0 || map.count == 0)
        return r;
    return cuda_driver_require_device_map(driver, error);
}

static int request_do(struct cuda_driver *driver, const struct worker_request *request,
                      struct worker_answer *answer, struct error *error)
{
    const struct device_group group = {
        .driver = driver, .processes = request->processes, .count = request->count};
    const struct device_path_ops *path =
        request->count > 0 ? device_path_at(request->processes[0].path) : NULL;

    if (request->step == STEP_PREPARE)
        return prepare_load(driver, request, error);
    if (request->step == STEP_INSPECT)
        return processes_inspect(driver, request, answer, error);
    if (request->step == STEP_STATES)
        return processes_states(driver, request, answer, error);
    if (!path)
        return 0;
    switch (request->step) {
    case STEP_ADMIT_CALLS:
        return processes_admit_calls(path, &group, answer, error);
    case STEP_QUIESCE:
        return path->quiesce(&group, request->timeout_msec, error);
    case STEP_GET_MEMORY_FD:
        return path->get_memory_fd(request->processes[0].pid, &answer->fd, error);
    case STEP_CONFIRM_RECEIPT:
        return path->confirm_receipt(request->processes[0].pid, error);
    case STEP_HAND_BACK:
        return path->hand_back(request->processes[0].pid, request->directory, error);
    case STEP_SAVE:
        return path->save(&group, request->directory, error);
    case STEP_RELEASE:
        return path->release(&group, error);
    case STEP_LOAD:
        return load_devices(path, &group, request, error);
    case STEP_RESUME:
        return path->resume(&group, error);
    case STEP_ABORT:
        /* Another leaf has quiesced this process and has died. This one needs its memory to bring
         * it back. */
        if (request->directory >= 0)
            path->track_process(request->processes[0].pid, request->directory);
        return path->abort(&group, error);
    default:
        return error_set(error, "cuda-worker-failed", EPROTO, "Unknown request");
    }
}

static void detach_output(void)
{
    CLEANUP(close_fd) int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (null >= 0)
        (void)dup2(null, STDERR_FILENO);
}

/* A restore needs an initialized driver, which takes a while. This work is done while CRIU
 * starts. */
static void warm_up_driver(struct cuda_driver *driver, const struct worker_request *request)
{
    const struct device_path_ops *path =
        request->count > 0 ? device_path_at(request->processes[0].path) : NULL;

    (void)cuda_driver_initialize(driver, NULL);
    if (path && path->warm_up)
        path->warm_up();
}

/* Returns false when the broker has ended. */
static bool request_serve(int socket, struct cuda_driver *driver, void *space)
{
    struct worker_answer answer = {.fd = -1};
    struct error error = ERROR_INIT;
    struct worker_request request;
    int r = worker_request_receive(socket, space, IPC_WAIT_FOREVER, &request);

    if (r < 0)
        return false;
    if (request.step == STEP_DETACH) {
        close_fd(&request.directory);
        detach_output();
        return true;
    }
    answer.processes = allocate((request.count + 1) * sizeof *answer.processes);
    r = request_do(driver, &request, &answer, &error);
    r = worker_answer_send(socket, r, &answer, &error);
    free(answer.processes);
    close_fd(&answer.fd);
    close_fd(&request.directory);
    error_done(&error);
    /* After the answer, so that the owner does not wait for it. */
    if (request.step == STEP_PREPARE)
        warm_up_driver(driver, &request);
    return r == 0;
}

int device_leaf_serve(int socket, void *context)
{
    CLEANUP(free_ptr) void *space = allocate(worker_message_space());
    struct error error = ERROR_INIT;
    struct cuda_driver driver;
    int r;

    (void)context;
    leaf_isolate(&socket, "cuda-worker");
    r = cuda_driver_open(&driver, &error);
    if (r == 0)
        r = cuda_driver_require_checkpoint(&driver, &error);
    (void)worker_answer_send(socket, r, NULL, &error);
    error_done(&error);
    while (r == 0 && request_serve(socket, &driver, space))
        ;
    return 0;
}
