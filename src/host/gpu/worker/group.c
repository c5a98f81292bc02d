/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/worker/group.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "base/proc/thread-id.h"
#include "base/proc/tree.h"
#include "host/gpu/driver/mapped.h"
#include "host/gpu/worker/broker.h"
#include "host/gpu/worker/message.h"

enum { DEADLINE_SECONDS = 600, SILENCE_MSEC = 1000 };

struct broker_client {
    struct leaf leaf;
    unsigned deadline_msec;
    bool hung; /* a call has not returned; the broker is left alone */
    bool dead; /* it has ended by itself, and was reaped */
    /* Processes that were quiesced or moved and not brought back. Another broker needs the list if
     * this one crashes. */
    struct cuda_process *quiesced;
    size_t quiesced_count;
    int directory; /* the directory to which they were saved; or -1 */
    void *space;   /* buffer for messages */
    int mark_directory;
    const char *mark; /* cuda_group_mark, or NULL */
};

static void quiesced_forget(struct broker_client *broker, const struct cuda_process *processes,
                            size_t count)
{
    size_t kept = 0;

    for (size_t i = 0; i < broker->quiesced_count; i++) {
        bool remove = false;

        for (size_t j = 0; j < count && !remove; j++)
            remove = processes[j].pid == broker->quiesced[i].pid;
        if (!remove)
            broker->quiesced[kept++] = broker->quiesced[i];
    }
    broker->quiesced_count = kept;
}

static int quiesced_record(struct cuda_group *group, struct error *error)
{
    struct broker_client *broker = group->broker;

    quiesced_forget(broker, group->processes, group->count);
    for (size_t i = 0; i < group->count; i++) {
        if (ARRAY_GROW(broker->quiesced, broker->quiesced_count) < 0)
            return error_set(error, "system", ENOMEM, "No memory for the list of processes");
        broker->quiesced[broker->quiesced_count++] = group->processes[i];
    }
    return 0;
}

/* Reports how the broker has ended, and reaps it. */
static int broker_died(struct broker_client *broker, struct error *error)
{
    int status = 0;

    broker->dead = true;
    if (broker->leaf.pid > 0 && waitpid(broker->leaf.pid, &status, 0) == broker->leaf.pid)
        broker->leaf.pid = -1;
    leaf_done(&broker->leaf);
    if (WIFSIGNALED(status))
        (void)error_set(error, "cuda-worker-died", 0, "The CUDA broker was ended by signal %d (%s)",
                        WTERMSIG(status), strsignal(WTERMSIG(status)));
    else
        (void)error_set(error, "cuda-worker-died", 0,
                        "The CUDA broker ended unexpectedly (exit status %d)", WEXITSTATUS(status));
    return -EPIPE;
}

static int broker_usable(const struct broker_client *broker, struct error *error)
{
    if (broker->hung) {
        (void)error_set(error, "cuda-hung", 0, "The CUDA worker still waits for the driver");
        return -ETIME;
    }
    if (broker->dead) {
        (void)error_set(error, "cuda-worker-died", 0, "The CUDA broker has died before");
        return -EPIPE;
    }
    return 0;
}

/* Waits until the broker has answered or ended. -EAGAIN: the time is over. */
static int broker_await(const struct broker_client *broker, uint64_t deadline_msec)
{
    for (;;) {
        int wait = deadline_msec < SILENCE_MSEC ? (int)deadline_msec : SILENCE_MSEC;
        int r = fd_wait(broker->leaf.socket, POLLIN, wait);

        if (r != -ETIMEDOUT)
            return r;
        deadline_msec -= (unsigned)wait;
        if (deadline_msec == 0)
            return -EAGAIN;
        /* A signal may have stopped the broker or one of its workers. */
        process_tree_continue(broker->leaf.pid, 0);
    }
}

static int broker_call(struct broker_client *broker, const struct worker_request *request,
                       struct worker_answer *ret_answer, struct error *error)
{
    unsigned long long deadline = (unsigned long long)broker->deadline_msec + request->timeout_msec;
    struct worker_answer answer = {.fd = -1};
    int result = 0, r = broker_usable(broker, error);

    if (r < 0)
        return r;
    r = worker_request_send(broker->leaf.socket, request);
    if (r == -E2BIG)
        return error_set(error, "cuda-too-many", E2BIG, "Too many processes use GPUs");
    if (r == 0)
        r = broker_await(broker, deadline);
    if (r == 0)
        r = worker_answer_receive(broker->leaf.socket, broker->space, 0, &result, &answer, error);
    if (r == -EAGAIN) {
        broker->hung = true;
        (void)error_set(error, "cuda-hung", 0, "The CUDA driver did not finish within %llu s",
                        deadline / 1000);
        return -ETIME;
    }
    if (r < 0)
        return broker_died(broker, error);
    if (ret_answer)
        *ret_answer = answer;
    else
        close_fd(&answer.fd);
    return result;
}

/* Another broker has to find the saved memory if this one dies. */
static void note_directory(struct broker_client *broker, int directory)
{
    if (directory < 0)
        return;
    close_fd(&broker->directory);
    broker->directory = fd_duplicate(directory, 0);
}

static int broker_launch(struct broker_client *broker, struct error *error)
{
    static pid_t owner;

    owner = getpid();
    return leaf_start(broker_serve, &owner, LEAF_OUTLIVES_PARENT, &broker->leaf, error);
}

/* Starts the broker without a driver. */
static int broker_require(struct cuda_group *group, struct error *error)
{
    struct broker_client *broker;
    int r;

    if (group->broker)
        return 0;
    broker = allocate(sizeof *broker);
    broker->leaf = LEAF_INIT;
    broker->directory = -1;
    r = broker_launch(broker, error);
    if (r < 0) {
        free(broker);
        return r;
    }
    broker->deadline_msec = DEADLINE_SECONDS * 1000;
    broker->space = allocate(worker_message_space());
    group->broker = broker;
    return 0;
}

int cuda_group_start(struct cuda_group *group, struct error *error)
{
    const struct worker_request request = {.step = STEP_START, .directory = -1};
    int r = broker_require(group, error);

    return r < 0 ? r : broker_call(group->broker, &request, NULL, error);
}

void cuda_group_set_deadline(struct cuda_group *group, unsigned seconds)
{
    if (group->broker)
        group->broker->deadline_msec = seconds * 1000;
}

/* Waits until the broker has brought back all processes and ended. A broker that hangs is left
 * alone. Returns true if it was killed before it had finished. */
static bool broker_wait(struct broker_client *broker)
{
    CLEANUP(close_fd) int pidfd = -1;
    struct pollfd end;
    int status = 0;

    /* The broker takes the closed socket for the end of its owner, and starts to clean up. */
    close_fd(&broker->leaf.socket);
    if (broker->leaf.pid <= 0)
        return false;
    pidfd = pidfd_of(broker->leaf.pid);
    end = (struct pollfd){.fd = pidfd, .events = POLLIN};
    /* A broker that hangs brings the processes back by itself when the driver returns. */
    if (!broker->hung && pidfd >= 0) {
        while (poll(&end, 1, (int)broker->deadline_msec) < 0 && errno == EINTR)
            ;
    }
    if (waitpid(broker->leaf.pid, &status, pidfd >= 0 ? WNOHANG : 0) <= 0)
        status = 0;
    broker->leaf.pid = -1;
    return WIFSIGNALED(status);
}

void cuda_group_abandon(struct cuda_group *group)
{
    if (!group->broker)
        return;
    assert(group->broker->quiesced_count == 0);
    leaf_done(&group->broker->leaf);
    group->broker->dead = true;
}

void cuda_group_done(struct cuda_group *group)
{
    struct broker_client *broker = group->broker;

    if (broker && !broker->dead)
        broker->dead = broker_wait(broker);
    /* A broker that was killed has left processes stopped. Another one brings them back. */
    if (broker && broker->dead && broker->quiesced_count > 0)
        (void)cuda_group_abort(group, NULL);
    if (broker) {
        (void)broker_wait(broker);
        close_fd(&broker->directory);
        free(broker->quiesced);
        free(broker->space);
        free(broker);
    }
    free(group->processes);
    *group = CUDA_GROUP_INIT;
}

/* Takes one step for all processes, which returns nothing but a result. */
static int group_step(struct cuda_group *group, enum worker_step step, unsigned timeout_msec,
                      int directory, const char *text, struct error *error)
{
    const struct worker_request request = {.step = step,
                                           .processes = group->processes,
                                           .count = group->count,
                                           .timeout_msec = timeout_msec,
                                           .text = text,
                                           .directory = directory};

    return group->broker ? broker_call(group->broker, &request, NULL, error) : 0;
}

static int find_piece(struct cuda_group *group, const struct cuda_process *candidates, size_t count,
                      struct cuda_process *found, size_t *found_count, struct error *error)
{
    const struct worker_request request = {
        .step = STEP_INSPECT, .processes = candidates, .count = count, .directory = -1};
    struct worker_answer answer;
    int r = broker_call(group->broker, &request, &answer, error);

    if (r < 0)
        return r;
    memcpy(found + *found_count, answer.processes, answer.count * sizeof *found);
    *found_count += answer.count;
    return 0;
}

int cuda_group_find(struct cuda_group *group, const pid_t *pids, size_t count, struct error *error)
{
    CLEANUP(free_ptr) struct cuda_process *candidates = allocate((count + 1) * sizeof *candidates);
    CLEANUP(free_ptr) struct cuda_process *found = allocate((count + 1) * sizeof *found);
    size_t candidate_count = 0, found_count = 0;
    int r = 0;

    for (size_t i = 0; i < count; i++) {
        /* Other processes have no CUDA state. Without candidates neither the broker nor the driver
         * is needed. */
        if (process_maps_libcuda(pids[i]))
            candidates[candidate_count++].pid = pids[i];
    }
    if (candidate_count > 0)
        r = cuda_group_start(group, error);
    for (size_t done = 0; done < candidate_count && r == 0; done += WORKER_PROCESSES_MAX) {
        size_t left = candidate_count - done;

        r = find_piece(group, candidates + done,
                       left < WORKER_PROCESSES_MAX ? left : WORKER_PROCESSES_MAX, found,
                       &found_count, error);
    }
    if (r < 0)
        return r;
    free(group->processes);
    group->processes = STEAL_PTR(found);
    group->count = found_count;
    return 0;
}

bool cuda_group_contains(const struct cuda_group *group, pid_t pid)
{
    for (size_t i = 0; i < group->count; i++) {
        if (group->processes[i].pid == pid)
            return true;
    }
    return false;
}

int cuda_group_add(struct cuda_group *group, pid_t inner_pid, const char *path, struct error *error)
{
    int number = path ? device_path_find(path, error) : 0;

    if (number < 0)
        return number;
    if (ARRAY_GROW(group->processes, group->count) < 0)
        return error_set(error, "system", ENOMEM, "No memory for the list of processes");
    group->processes[group->count++] =
        (struct cuda_process){.pid = inner_pid, .path = (unsigned)number};
    return 0;
}

int cuda_group_states(struct cuda_group *group, int *states, struct error *error)
{
    const struct worker_request request = {
        .step = STEP_STATES, .processes = group->processes, .count = group->count, .directory = -1};
    struct worker_answer answer;
    int r = group->broker ? broker_call(group->broker, &request, &answer, error) : 0;

    for (size_t i = 0; r == 0 && group->broker && i < answer.count; i++)
        states[i] = answer.processes[i].restore_tid;
    return r;
}

void cuda_group_warm_up(struct cuda_group *group)
{
    if (group->count > 0)
        (void)group_step(group, STEP_PREPARE, 0, -1, NULL, NULL);
}

int cuda_group_admit_calls(struct cuda_group *group, const unsigned *calls, bool *ret_idle,
                           struct error *error)
{
    CLEANUP(free_ptr) struct cuda_process *gated = allocate((group->count + 1) * sizeof *gated);
    struct worker_request request = {.step = STEP_ADMIT_CALLS, .processes = gated, .directory = -1};
    struct worker_answer answer;
    int r;

    for (size_t i = 0; i < group->count; i++) {
        ret_idle[i] = !device_path_at(group->processes[i].path)->admit_calls;
        if (ret_idle[i])
            continue;
        gated[request.count] = group->processes[i];
        /* In this step, restore_tid carries the number of calls, and in the answer 1 for "idle". */
        gated[request.count++].restore_tid = (pid_t)calls[i];
    }
    if (request.count == 0)
        return 0;
    r = quiesced_record(group, error);
    if (r == 0)
        r = broker_call(group->broker, &request, &answer, error);
    if (r == -EBUSY) /* the work of another program must not be undone */
        quiesced_forget(group->broker, group->processes, group->count);
    for (size_t i = 0, next = 0; r == 0 && i < group->count && next < answer.count; i++) {
        if (!ret_idle[i])
            ret_idle[i] = answer.processes[next++].restore_tid == 1;
    }
    return r;
}

int cuda_group_quiesce(struct cuda_group *group, unsigned timeout_msec, struct error *error)
{
    int r;

    if (group->count == 0)
        return 0;
    /* This list outlives the broker. If the broker dies, the next one gets it and lets the
     * processes run again. */
    r = quiesced_record(group, error);
    if (r < 0)
        return r;
    r = group_step(group, STEP_QUIESCE, timeout_msec, -1, NULL, error);
    /* After any other error the broker has let all of them run again. */
    if (r < 0 && r != -EPIPE && r != -ETIME && r != -EUCLEAN)
        quiesced_forget(group->broker, group->processes, group->count);
    return r;
}

int cuda_group_get_memory_fd(struct cuda_group *group, size_t index, int *ret_fd,
                             struct error *error)
{
    const struct worker_request request = {.step = STEP_GET_MEMORY_FD,
                                           .processes = &group->processes[index],
                                           .count = 1,
                                           .directory = -1};
    struct worker_request received = request;
    struct worker_answer answer;
    CLEANUP(close_fd) int fd = -1;
    int r = broker_call(group->broker, &request, &answer, error);

    if (r < 0)
        return r;
    fd = answer.fd;
    /* CRIU can't save the descriptor that the process still has. The process closes it after this
     * confirmation that our copy has arrived. */
    received.step = STEP_CONFIRM_RECEIPT;
    r = broker_call(group->broker, &received, &answer, error);
    if (r == 0)
        *ret_fd = steal_fd(&fd);
    return r;
}

int cuda_group_hand_back(struct cuda_group *group, size_t index, int fd, struct error *error)
{
    const struct worker_request request = {
        .step = STEP_HAND_BACK, .processes = &group->processes[index], .count = 1, .directory = fd};

    return broker_call(group->broker, &request, NULL, error);
}

static int broker_send_mark(struct broker_client *broker, struct error *error)
{
    const struct worker_request request = {
        .step = STEP_MARK, .text = broker->mark, .directory = broker->mark_directory};

    return broker->mark ? broker_call(broker, &request, NULL, error) : 0;
}

int cuda_group_mark(struct cuda_group *group, int directory, const char *mark, struct error *error)
{
    int r = broker_require(group, error);

    if (r < 0)
        return r;
    group->broker->mark_directory = directory;
    group->broker->mark = mark;
    return broker_send_mark(group->broker, error);
}

int cuda_group_save(struct cuda_group *group, int directory, struct error *error)
{
    int r = group->count > 0 ? quiesced_record(group, error) : 0;

    if (group->broker)
        note_directory(group->broker, directory);
    return r < 0 ? r : group_step(group, STEP_SAVE, 0, directory, NULL, error);
}

int cuda_group_load(struct cuda_group *group, int directory, const char *device_map,
                    struct error *error)
{
    int r = group->count > 0 ? quiesced_record(group, error) : 0;

    return r < 0 ? r : group_step(group, STEP_LOAD, 0, directory, device_map, error);
}

int cuda_group_resume(struct cuda_group *group, struct error *error)
{
    int r = group_step(group, STEP_RESUME, 0, -1, NULL, error);

    if (r == 0 && group->broker)
        quiesced_forget(group->broker, group->processes, group->count);
    return r;
}

static int plugin_open(struct cuda_group *group, enum worker_step step, int directory,
                       const char *device_map, int *ret_fd, struct error *error)
{
    const struct worker_request request = {.step = step,
                                           .processes = group->processes,
                                           .count = group->count,
                                           .text = device_map,
                                           .directory = directory};
    struct worker_answer answer;
    int r = broker_require(group, error);

    if (r == 0 && step == STEP_PLUGIN_DUMP)
        note_directory(group->broker, directory);
    if (r == 0)
        r = broker_call(group->broker, &request, &answer, error);
    if (r == 0)
        *ret_fd = answer.fd;
    return r;
}

int cuda_group_plugin_for_dump(struct cuda_group *group, int directory, int *ret_fd,
                               struct error *error)
{
    return plugin_open(group, STEP_PLUGIN_DUMP, directory, NULL, ret_fd, error);
}

int cuda_group_plugin_for_restore(struct cuda_group *group, int directory, const char *device_map,
                                  int *ret_fd, struct error *error)
{
    return plugin_open(group, STEP_PLUGIN_RESTORE, directory, device_map, ret_fd, error);
}

int cuda_group_plugin_result(struct cuda_group *group, double *ret_seconds, struct error *error)
{
    const struct worker_request request = {.step = STEP_PLUGIN_RESULT, .directory = -1};
    struct worker_answer answer = {.seconds = 0};
    int r = broker_require(group, error);

    if (r == 0)
        r = broker_call(group->broker, &request, &answer, error);
    if (ret_seconds)
        *ret_seconds = answer.seconds;
    return r;
}

int cuda_group_commit(struct cuda_group *group, struct error *error)
{
    int r = group_step(group, STEP_COMMIT, 0, -1, NULL, error);

    if (r == 0 && group->broker)
        group->broker->quiesced_count = 0;
    return r;
}

int cuda_group_abort(struct cuda_group *group, struct error *error)
{
    struct broker_client *broker = group->broker;
    struct worker_request request = {.step = STEP_ABORT};
    int r = 0;

    if (!broker)
        return 0;
    if (broker->dead) {
        r = broker_launch(broker, error);
        if (r < 0)
            return r;
        broker->dead = false;
        r = broker_send_mark(broker, error);
        if (r < 0)
            return r;
    }
    request.directory = broker->directory;
    request.processes = broker->quiesced;
    request.count = broker->quiesced_count;
    r = broker_call(broker, &request, NULL, error);
    if (r == 0)
        broker->quiesced_count = 0;
    return r;
}
