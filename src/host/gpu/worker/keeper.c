/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "host/gpu/worker/broker.h"

/* While the owner's mark exists, the processes stay saved (cuda_group_mark). */
struct mark {
    char *name;
    int directory;
};

static bool mark_is_there(const struct mark *mark)
{
    return mark->name && faccessat(mark->directory, mark->name, F_OK, 0) == 0;
}

static void keeper_take_request(struct worker_request *request, struct mark *mark)
{
    if (request->step == STEP_MARK) {
        free(mark->name);
        close_fd(&mark->directory);
        *mark = (struct mark){text_copy(request->text), steal_fd(&request->directory)};
        return;
    }
    device_path_at(request->processes[0].path)
        ->track_process(request->processes[0].pid, request->directory);
    close_fd(&request->directory);
}

static int keeper_serve(int socket, void *context)
{
    CLEANUP(free_ptr) void *space = allocate(worker_message_space());
    struct mark mark = {.directory = -1};
    struct worker_request request;
    struct pollfd owner;

    leaf_isolate(&socket, "stasis-keeper");
    /* A program that reads the owner's output until its end must not wait for this process.
     * Standard input is /dev/null by now. */
    (void)dup2(STDIN_FILENO, STDERR_FILENO);
    owner = (struct pollfd){.fd = pidfd_of(*(const pid_t *)context), .events = POLLIN};
    while (worker_request_receive(socket, space, IPC_WAIT_FOREVER, &request) == 0)
        keeper_take_request(&request, &mark);
    /* The broker has ended. Its owner starts another one if necessary, so this process only acts
     * when the owner is gone, too. */
    while (owner.fd >= 0 && poll(&owner, 1, -1) < 0 && errno == EINTR)
        ;
    for (size_t i = 0; !mark_is_there(&mark) && device_path_at(i); i++) {
        if (device_path_at(i)->recover_all)
            device_path_at(i)->recover_all();
    }
    return 0;
}

static int keeper_send(const struct broker *broker, const struct worker_request *request,
                       struct error *error)
{
    int r = worker_request_send(broker->keeper.socket, request);

    return r < 0 ? error_set(error, "cuda-worker-failed", r, "Can't keep device memory") : 0;
}

int keeper_send_mark(const struct broker *broker, struct error *error)
{
    const struct worker_request request = {
        .step = STEP_MARK, .text = broker->mark, .directory = broker->mark_directory};

    return broker->mark && broker->keeper.socket >= 0 ? keeper_send(broker, &request, error) : 0;
}

int keeper_add(struct broker *broker, const struct cuda_process *process, int fd,
               struct error *error)
{
    const struct worker_request request = {
        .step = STEP_KEEP, .processes = process, .count = 1, .directory = fd};
    int r = 0;

    if (broker->keeper.socket < 0) {
        r = leaf_start(keeper_serve, &broker->owner_pid, LEAF_OUTLIVES_PARENT, &broker->keeper,
                       error);
        if (r == 0)
            r = keeper_send_mark(broker, error);
    }
    return r < 0 ? r : keeper_send(broker, &request, error);
}

void keeper_done(struct broker *broker, bool needed)
{
    if (needed)
        close_fd(&broker->keeper.socket);
    else
        leaf_done(&broker->keeper);
}

/* Ends the keeper, which closes its descriptors of device memory. */
void keeper_release(struct broker *broker)
{
    leaf_done(&broker->keeper);
    broker->keeper = LEAF_INIT;
}
