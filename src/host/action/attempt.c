/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/attempt.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"

enum { CHECK_INTERVAL_USEC = 100000, CLEAN_UP_MSEC = 15000 };

struct step_call {
    struct hook_step step;
    struct step_output *output; /* shared memory */
};

int step_output_append(struct step_output *output, const void *data, size_t length)
{
    size_t room = sizeof output->data - output->length, taken = length < room ? length : room;

    memcpy(output->data + output->length, data, taken);
    output->length += taken;
    return taken < length ? -EFBIG : 0;
}

int hook_wait(int fd, uint64_t until, struct error *error)
{
    for (;;) {
        uint64_t now = clock_now_usec(), left = until > now ? until - now : 0;
        struct timespec time =
            clock_timespec(left < CHECK_INTERVAL_USEC ? left : CHECK_INTERVAL_USEC);
        struct pollfd wanted = {.fd = fd, .events = POLLIN};

        if (interrupt_check(error) < 0)
            return -EINTR;
        if (ppoll(&wanted, 1, &time, NULL) > 0)
            return 0;
        if (left == 0)
            return -ETIMEDOUT;
    }
}

static int run_step_in_child(int socket, void *context)
{
    struct step_call *call = context;
    struct hook_step *step = &call->step;
    const int kept[] = {socket, step->attempt->process, step->fd};
    struct error error = ERROR_INIT;
    struct error_packet packet;

    fd_close_others(STDERR_FILENO + 1, kept, step->fd >= 0 ? 3 : 2);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGCHLD, SIG_DFL);
    step->parent = socket;
    error_pack(step->work(step, call->output, &error), &error, &packet);
    error_done(&error);
    return ipc_send(socket, &packet, error_packet_length(&packet), &step->fd, step->fd >= 0) < 0;
}

static int receive_step_result(int socket, uint64_t deadline, int *ret_fd, struct error *error)
{
    struct error_packet packet;
    ssize_t length;
    int r = hook_wait(socket, deadline, error);

    if (r == -ETIMEDOUT)
        return error_set(error, "hook-timeout", ETIMEDOUT, "It did not finish in time");
    if (r < 0)
        return r;
    length = ipc_receive(socket, &packet, sizeof packet, ret_fd, 1, 0);
    if (length <= 0)
        return error_set(error, "hook-failed", ECHILD, "The helper process ended without a result");
    return error_unpack(&packet, (size_t)length, error);
}

static void end_step_child(struct leaf *leaf, bool cleans_up)
{
    close_fd(&leaf->socket);
    if (cleans_up && leaf->pid > 0 && child_wait(leaf->pid, CLEAN_UP_MSEC, NULL) != -ETIMEDOUT)
        leaf->pid = -1;
    leaf_abandon(leaf);
}

static struct hook_answer copy_step_output(const struct step_output *output)
{
    size_t length = output->length < sizeof output->data ? output->length : sizeof output->data;

    return (struct hook_answer){.status = output->status,
                                .body = text_format("%.*s", (int)length, output->data)};
}

int hook_step_run(struct hook_step step, struct hook_answer *ret_answer, int *ret_fd,
                  struct error *error)
{
    struct step_call call = {.step = step};
    struct leaf leaf = LEAF_INIT;
    CLEANUP(close_fd) int fd = -1;
    int r;

    call.output =
        mmap(NULL, sizeof *call.output, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (call.output == MAP_FAILED)
        return error_set(error, "out-of-memory", ENOMEM, "Can't allocate memory for the answer");
    r = leaf_start(run_step_in_child, &call,
                   step.cleans_up ? LEAF_OUTLIVES_PARENT : LEAF_DIES_WITH_PARENT, &leaf, error);
    if (r == 0)
        r = receive_step_result(leaf.socket, step.attempt->deadline, &fd, error);
    end_step_child(&leaf, step.cleans_up);
    if (r == 0 && ret_answer)
        *ret_answer = copy_step_output(call.output);
    if (r == 0 && ret_fd)
        *ret_fd = steal_fd(&fd);
    (void)munmap(call.output, sizeof *call.output);
    return r;
}
