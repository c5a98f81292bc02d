/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/worker/broker.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "host/gpu/driver/state.h"
#include "host/gpu/worker/rendezvous.h"

enum {
    /* How long CRIU may take to end after the owner has said that it has ended. */
    CRIU_END_USEC = 10 * 1000 * 1000,
    GROUP_ROUNDS = 2,
    FIRST_ROUND_MSEC = 50,
    PAUSE_MSEC = 3,
    IDLE_TIMEOUT_MSEC = 10 * 1000, /* if the owner has set no limit */
};

bool broker_owner_gone(struct broker *broker)
{
    /* poll(2) reports POLLHUP and POLLERR even without events. The pidfd is needed as well, because
     * a child of the owner may keep the socket open. */
    struct pollfd poll_fds[2] = {{.fd = broker->owner, .events = 0},
                                 {.fd = broker->owner_pidfd, .events = POLLIN}};

    if (broker->owner < 0)
        return true;
    return poll(poll_fds, 2, 0) > 0 &&
           ((poll_fds[0].revents & (POLLHUP | POLLERR)) || (poll_fds[1].revents & POLLIN));
}

/* An earlier commit does not apply to a new capture. */
static void forget_commit(struct broker *broker)
{
    if (broker->committed)
        quiesced_remove_all(broker);
    broker->committed = false;
}

static void quiesced_add_all(struct broker *broker, const struct worker_request *request)
{
    for (size_t i = 0; i < request->count; i++)
        quiesced_add(broker, &request->processes[i]);
}

static void quiesced_remove_some(struct broker *broker, const struct worker_request *request)
{
    for (size_t i = 0; i < request->count; i++)
        quiesced_remove(broker, request->processes[i].pid);
}

static struct cuda_process *reverse_processes(const struct worker_request *request)
{
    struct cuda_process *processes = allocate((request->count + 1) * sizeof *processes);

    for (size_t i = 0; i < request->count; i++)
        processes[i] = request->processes[request->count - 1 - i];
    return processes;
}

/* Lets the processes make as many calls as the rendezvous has decided, and finds out which of them
 * are idle then. */
static int admit_calls_once(struct broker *broker, struct cuda_process *processes, size_t count,
                            const unsigned *calls, bool *idle, struct error *error)
{
    const struct worker_request request = {
        .step = STEP_ADMIT_CALLS, .processes = processes, .count = count, .directory = -1};
    struct worker_answer answer = {.processes = NULL};
    int r;

    /* In this step, restore_tid carries the number of calls, and in the answer 1 for "idle". */
    for (size_t i = 0; i < count; i++)
        processes[i].restore_tid = (pid_t)calls[i];
    r = device_leaves_do(&broker->leaves, &request, 0, &answer, error);
    for (size_t i = 0; r == 0 && i < count; i++)
        idle[i] = answer.processes[i].restore_tid == 1;
    free(answer.processes);
    return r;
}

static int admit_calls_until_idle(struct broker *broker, struct cuda_process *processes,
                                  size_t count, uint64_t deadline, struct error *error)
{
    struct rendezvous *rendezvous = rendezvous_new(count);
    CLEANUP(free_ptr) unsigned *calls = allocate(count * sizeof *calls);
    CLEANUP(free_ptr) bool *idle = allocate(count * sizeof *idle);
    int r;

    do {
        r = admit_calls_once(broker, processes, count, calls, idle, error);
        if (r == 0 && rendezvous_continue(rendezvous, idle, calls))
            break;
        if (r == 0 && broker_owner_gone(broker))
            r = error_set(error, "interrupted", ECANCELED, "The checkpoint was abandoned");
        if (r == 0 && clock_now_usec() > deadline)
            r = error_set(error, "gpu-memory-busy", ETIMEDOUT,
                          "%zu processes wait for each other on their GPUs", count);
    } while (r == 0);
    rendezvous_free(rendezvous);
    return r;
}

/* Brings processes whose GPUs wait for each other to a point at which all are idle. Whatever goes
 * wrong, all of them run again. */
static int wait_until_all_idle(struct broker *broker, const struct worker_request *request,
                               uint64_t deadline, struct error *error)
{
    CLEANUP(free_ptr)
    struct cuda_process *processes = allocate((request->count + 1) * sizeof *processes);
    struct worker_request back = {.step = STEP_ABORT, .processes = processes, .directory = -1};
    CLEANUP(error_done) struct error own = ERROR_INIT;
    int r;

    for (size_t i = 0; i < request->count; i++) {
        if (device_path_at(request->processes[i].path)->admit_calls)
            processes[back.count++] = request->processes[i];
    }
    if (back.count < 2)
        return 0;
    r = admit_calls_until_idle(broker, processes, back.count, deadline, &own);
    if (r == 0)
        return 0;
    if (device_leaves_do(&broker->leaves, &back, 0, NULL, NULL) < 0 && r != -EPIPE)
        r = -EUCLEAN;
    if (r == -EPROTO) /* restored from a snapshot with an older library */
        return 0;
    error_move(error, &own);
    return r;
}

/*
 * How long a round of quiesce_processes() may take. All processes run between the rounds.
 *
 * The threads of one process can drive several GPUs that wait for each other. Then one GPU may
 * never become idle, because the thread of the other one was stopped too early. That is seldom so
 * when they are stopped at another moment. So the first rounds are short, and there are many.
 */
static unsigned choose_round_limit(const struct worker_request *request, unsigned round,
                                   uint64_t deadline)
{
    uint64_t now = clock_now_usec(), left = deadline > now ? (deadline - now) / 1000 : 0;
    uint64_t limit = (uint64_t)FIRST_ROUND_MSEC << (round < 20 ? round : 20);

    if (request->timeout_msec == 0)
        return 0;
    if (request->count > 1)
        limit = request->timeout_msec / GROUP_ROUNDS;
    /* A short remainder is added to this round. The + 1 avoids 0, which means no limit. */
    return (unsigned)(left < limit + limit / 2 ? left + 1 : limit);
}

/* Another program may have locked or suspended a process. Then nothing is touched, because bringing
 * the process back after a failure would undo that program's work. */
static int check_others(struct broker *broker, const struct worker_request *request,
                        struct error *error)
{
    struct worker_request states = *request;
    struct worker_answer answer = {.processes = NULL};
    int r = 0;

    states.step = STEP_STATES;
    /* An error shows again in the next step. */
    if (device_leaves_do(&broker->leaves, &states, 0, &answer, NULL) < 0)
        return 0;
    for (size_t i = 0; r == 0 && i < answer.count; i++) {
        stasis_cu_process_state state = (stasis_cu_process_state)answer.processes[i].restore_tid;

        if (state == STASIS_CU_PROCESS_STATE_CHECKPOINTED)
            r = error_set(error, "checkpoint-running", EBUSY,
                          "The GPU memory of process %d is already saved",
                          (int)answer.processes[i].pid);
        else if (state != STASIS_CU_PROCESS_STATE_RUNNING &&
                 state != STASIS_CU_PROCESS_STATE_FAILED)
            r = error_set(error, "checkpoint-running", EBUSY,
                          "Another program is saving process %d", (int)answer.processes[i].pid);
    }
    free(answer.processes);
    return r;
}

/* From here on the broker, or else its keeper, lets the processes run again after any failure. */
static int take_responsibility(struct broker *broker, const struct worker_request *request,
                               struct error *error)
{
    int r = check_others(broker, request, error);

    if (r < 0)
        return r;
    forget_commit(broker);
    broker->copied_from = false;
    quiesced_add_all(broker, request);
    for (size_t i = 0; r == 0 && i < request->count; i++) {
        if (device_path_at(request->processes[i].path)->recover_all)
            r = keeper_add(broker, &request->processes[i], -1, error);
    }
    return r;
}

/* Processes that work together on their GPUs, such as the ranks of a collective operation, can wait
 * for each other. One that is quiesced may keep another from becoming idle. So they are brought to
 * a point at which all are idle. */
static int quiesce_processes(struct broker *broker, const struct worker_request *request,
                             struct error *error)
{
    CLEANUP(free_ptr) struct cuda_process *backwards = reverse_processes(request);
    uint64_t limit_msec = request->timeout_msec ? request->timeout_msec : IDLE_TIMEOUT_MSEC;
    uint64_t deadline = clock_now_usec() + limit_msec * 1000;
    struct worker_request round = *request;
    int r = take_responsibility(broker, request, error);

    if (r < 0)
        return r;
    for (unsigned i = 0;; i++) {
        struct error own = ERROR_INIT;

        round.timeout_msec = choose_round_limit(request, i, deadline);
        r = wait_until_all_idle(broker, &round, deadline, &own);
        if (r == 0)
            r = device_leaves_do(&broker->leaves, &round, STEP_RESUME, NULL, &own);
        if (r != -ETIMEDOUT || clock_now_usec() >= deadline || broker_owner_gone(broker)) {
            error_move(error, &own);
            break;
        }
        error_done(&own);
        clock_sleep_msec(PAUSE_MSEC);
        /* For paths without wait_until_all_idle(), another process is the first to stop. */
        round.processes = i % 2 ? request->processes : backwards;
    }
    /* All processes run again, unless the leaf that has to do that has died, or the driver
     * refuses. */
    if (r < 0 && r != -EPIPE && r != -EUCLEAN)
        quiesced_remove_some(broker, request);
    return r;
}

static int plugin_for_dump(struct broker *broker, const struct worker_request *request,
                           int *directory, struct worker_answer *answer, struct error *error)
{
    forget_commit(broker);
    return plugin_session_start(broker, BROKER_STAGE_DUMP, request, directory, &answer->fd, error);
}

static int plugin_for_restore(struct broker *broker, const struct worker_request *request,
                              int *directory, struct worker_answer *answer, struct error *error)
{
    struct worker_request prepare = *request;
    int r;

    /* A device map or a driver that doesn't fit is found here, before CRIU creates any process. */
    prepare.step = STEP_PREPARE;
    prepare.directory = -1;
    r = device_leaves_do(&broker->leaves, &prepare, 0, NULL, error);
    if (r < 0)
        return r;
    return plugin_session_start(broker, BROKER_STAGE_RESTORE, request, directory, &answer->fd,
                                error);
}

static int commit_snapshot(struct broker *broker, struct error *error)
{
    if (broker->plugin_session.stage == BROKER_STAGE_DUMP && broker->plugin_session.verdict_given &&
        !broker->committed)
        return error_set(error, "cuda-too-late", ESTALE,
                         "The dump has ended: its processes run again");
    broker->committed = true;
    /* CRIU ends the processes of a dump. Whether they have ended is checked when CRIU has. */
    if (broker->plugin_session.stage != BROKER_STAGE_DUMP) {
        quiesced_remove_all(broker);
        keeper_release(broker);
    }
    return 0;
}

static int step_for_processes(struct broker *broker, const struct worker_request *request,
                              struct worker_answer *answer, struct error *error)
{
    int r;

    switch (request->step) {
    case STEP_INSPECT:
        return device_leaves_inspect(&broker->leaves, request->processes, request->count, answer,
                                     error);
    case STEP_GET_MEMORY_FD:
        broker->copied_from = true;
        r = device_leaves_do(&broker->leaves, request, 0, answer, error);
        if (r == 0)
            quiesced_keep_memory(broker, request->processes[0].pid, answer->fd);
        return r < 0 ? r : keeper_add(broker, &request->processes[0], answer->fd, error);
    case STEP_CONFIRM_RECEIPT:
        return device_leaves_do(&broker->leaves, request, 0, NULL, error);
    case STEP_HAND_BACK:
        r = device_leaves_do(&broker->leaves, request, 0, NULL, error);
        if (r == 0)
            quiesced_keep_memory(broker, request->processes[0].pid, request->directory);
        return r < 0 ? r : keeper_add(broker, &request->processes[0], request->directory, error);
    case STEP_PREPARE:
    case STEP_STATES:
        return device_leaves_do(&broker->leaves, request, 0, answer, error);
    case STEP_ADMIT_CALLS:
        r = broker->quiesced_count == 0 ? take_responsibility(broker, request, error) : 0;
        return r < 0 ? r : device_leaves_do(&broker->leaves, request, 0, answer, error);
    case STEP_QUIESCE:
        return quiesce_processes(broker, request, error);
    case STEP_SAVE:
        quiesced_add_all(broker, request);
        quiesced_keep_sink(broker, request);
        return device_leaves_do(&broker->leaves, request, STEP_LOAD, NULL, error);
    case STEP_LOAD:
        quiesced_add_all(broker, request);
        return device_leaves_do(&broker->leaves, request, 0, NULL, error);
    case STEP_RESUME:
        r = device_leaves_do(&broker->leaves, request, 0, NULL, error);
        if (r == 0)
            quiesced_remove_some(broker, request);
        if (r == 0 && broker->quiesced_count == 0)
            keeper_release(broker);
        return r;
    case STEP_ABORT:
        quiesced_add_all(broker, request);
        quiesced_keep_sink(broker, request); /* from a broker that has died */
        r = quiesced_settle(broker, error);
        if (r == 0 && broker->quiesced_count == 0)
            keeper_release(broker);
        return r;
    default:
        return error_set(error, "cuda-worker-failed", EPROTO, "Unknown request");
    }
}

static int request_do(struct broker *broker, const struct worker_request *request, int *directory,
                      struct worker_answer *answer, struct error *error)
{
    switch (request->step) {
    case STEP_START:
        return device_leaves_start(&broker->leaves, error);
    case STEP_MARK:
        close_fd(&broker->mark_directory);
        broker->mark_directory = steal_fd(directory);
        free(broker->mark);
        broker->mark = text_copy(request->text);
        return keeper_send_mark(broker, error);
    case STEP_PLUGIN_DUMP:
        return plugin_for_dump(broker, request, directory, answer, error);
    case STEP_PLUGIN_RESTORE:
        return plugin_for_restore(broker, request, directory, answer, error);
    case STEP_PLUGIN_RESULT:
        return error_set(error, "cuda-worker-failed", EPROTO, "No CRIU was expected");
    case STEP_COMMIT:
        return commit_snapshot(broker, error);
    default:
        return step_for_processes(broker, request, answer, error);
    }
}

/* Whether nothing is left to do for CRIU's plugin. */
static bool plugin_settled(const struct broker *broker)
{
    const struct plugin_session *session = &broker->plugin_session;

    /* A CRIU that does not detach stays with the restored processes, and never ends. */
    if (session->stage == BROKER_STAGE_RESTORE && session->criu_levels &&
        plugin_session_all_moved(session))
        return true;
    return session->over || (session->finished && broker->quiesced_count == 0);
}

static void plugin_result_send(struct broker *broker)
{
    struct plugin_session *session = &broker->plugin_session;
    struct worker_answer answer = {.fd = -1};
    int result = 0;

    plugin_session_end(broker);
    broker->result_wanted = false;
    answer.seconds = session->seconds;
    if (session->error.code)
        result = session->error.number ? -session->error.number : -EIO;
    (void)worker_answer_send(broker->owner, result, &answer, &session->error);
    plugin_session_done(session);
}

static void plugin_result_start(struct broker *broker)
{
    struct plugin_session *session = &broker->plugin_session;

    /* The owner says that CRIU has ended. So all messages of its plugin have arrived. */
    plugin_session_serve(broker);
    if (plugin_settled(broker) || session->criu < 0 || pidfd_ended(session->criu)) {
        plugin_result_send(broker);
        return;
    }
    broker->result_wanted = true;
    broker->result_deadline_usec = clock_now_usec() + CRIU_END_USEC;
}

/* CRIU has not ended, although the owner has said so. Its tasks may still be stopped, so they can't
 * be brought back now. */
static void plugin_result_give_up(struct broker *broker)
{
    struct error error = ERROR_INIT;
    int r = error_set(&error, "cuda-plugin-lost", EBUSY, "CRIU is still at work");

    broker->result_wanted = false;
    (void)worker_answer_send(broker->owner, r, NULL, &error);
    error_done(&error);
}

static void owner_lost(struct broker *broker)
{
    CLEANUP(close_fd) int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    close_fd(&broker->owner);
    close_fd(&broker->owner_pidfd);
    broker->result_wanted = false;
    /* A program that reads the owner's output until its end must not wait for these processes. */
    if (null >= 0)
        (void)dup2(null, STDERR_FILENO);
    device_leaves_detach(&broker->leaves);
}

static void owner_serve(struct broker *broker, void *space)
{
    struct worker_answer answer = {.fd = -1};
    struct error error = ERROR_INIT;
    CLEANUP(close_fd) int directory = -1;
    struct worker_request request;
    int r = worker_request_receive(broker->owner, space, 0, &request);

    if (r == -EAGAIN)
        return;
    if (r < 0) {
        owner_lost(broker);
        return;
    }
    directory = request.directory;
    if (request.step == STEP_PLUGIN_RESULT && broker->plugin_session.stage) {
        plugin_result_start(broker);
        return;
    }
    r = request_do(broker, &request, &directory, &answer, &error);
    (void)worker_answer_send(broker->owner, r, &answer, &error);
    free(answer.processes);
    close_fd(&answer.fd);
    error_done(&error);
}

static int wait_msec(const struct broker *broker)
{
    uint64_t now = clock_now_usec(), deadline = broker->result_deadline_usec;

    if (!broker->result_wanted)
        return -1;
    return deadline > now ? (int)((deadline - now) / 1000 + 1) : 0;
}

/* While a CRIU with our plugin runs, the tasks may be stopped, and only CRIU can let their threads
 * run. */
static bool plugin_at_work(const struct broker *broker)
{
    return broker->plugin_session.stage && broker->plugin_session.criu_levels &&
           !plugin_settled(broker);
}

static void serve_owner(struct broker *broker, void *space)
{
    enum { OWNER, OWNER_END, PLUGIN, CRIU_END, SOURCES };

    while (broker->owner >= 0 || plugin_at_work(broker)) {
        struct pollfd sources[SOURCES] = {
            [OWNER] = {.fd = broker->owner, .events = POLLIN},
            [OWNER_END] = {.fd = broker->owner_pidfd, .events = POLLIN},
            [PLUGIN] = {.fd = broker->plugin_session.socket, .events = POLLIN},
            [CRIU_END] = {.fd = broker->plugin_session.criu, .events = POLLIN}};

        if (poll(sources, SOURCES, wait_msec(broker)) < 0 && errno != EINTR)
            return;
        /* The plugin's messages come first: the owner may ask for their result next. */
        if (sources[PLUGIN].revents)
            plugin_session_serve(broker);
        if (sources[CRIU_END].revents && broker->plugin_session.criu >= 0) {
            plugin_session_serve(broker);
            plugin_session_end(broker);
        }
        if (sources[OWNER].revents)
            owner_serve(broker, space);
        if (sources[OWNER_END].revents && broker->owner_pidfd >= 0)
            owner_lost(broker);
        if (broker->result_wanted && plugin_settled(broker))
            plugin_result_send(broker);
        if (broker->result_wanted && clock_now_usec() >= broker->result_deadline_usec)
            plugin_result_give_up(broker);
    }
}

int broker_serve(int socket, void *context)
{
    CLEANUP(free_ptr) void *space = allocate(worker_message_space());
    struct broker broker = {.mark_directory = -1,
                            .plugin_session = {.socket = -1, .criu = -1, .directory = -1},
                            .keeper = LEAF_INIT};
    const pid_t *owner = context;

    leaf_isolate(&socket, "stasis-broker");
    device_leaves_init(&broker.leaves);
    broker.owner = socket;
    broker.owner_pid = *owner;
    broker.owner_pidfd = pidfd_of(*owner);
    if (broker.owner_pidfd < 0)
        broker.owner_pidfd = -1;
    serve_owner(&broker, space);
    /* The owner and CRIU are gone. Processes that are left are brought back now, or by the
     * keeper. */
    keeper_done(&broker, quiesced_settle(&broker, NULL) < 0);
    quiesced_remove_all(&broker);
    plugin_session_done(&broker.plugin_session);
    device_leaves_done(&broker.leaves);
    close_fd(&broker.mark_directory);
    free(broker.mark);
    close_fd(&broker.owner);
    close_fd(&broker.owner_pidfd);
    return 0;
}
