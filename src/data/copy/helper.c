/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/helper.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <string.h>
#include <sys/mman.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"

enum { INTERRUPT_CHECK_MSEC = 200, STOPPED_USEC = 2 * 1000 * 1000 };

enum message_kind { MESSAGE_PROGRESS = 1, MESSAGE_RESULT };

/* The leaf process sends any number of progress messages, and then the result. */
struct message {
    enum message_kind kind;
    union {
        struct {
            uint64_t done;
            uint64_t total;
        } progress;
        struct error_packet result;
    };
};

struct helper {
    struct leaf leaf;
    bool waits_for_disk;
    bool ended;           /* the result has arrived, or the process has ended without one */
    size_t result_length; /* 0: no result */
    struct error_packet result;
    uint64_t done; /* latest progress */
    /* See helper_require_progress(). */
    const char *name;
    unsigned stall_seconds;
    const atomic_uint_least64_t *waits; /* may be NULL */
};

struct helper_task {
    helper_work work;
    void *context;
    enum helper_progress progress;
    int directory; /* of helper_run_on_disk(); else -1 */
};

static void send_progress(void *context, uint64_t done, uint64_t total)
{
    struct message message = {.kind = MESSAGE_PROGRESS, .progress = {done, total}};
    struct pollfd item = {.fd = *(int *)context, .events = POLLOUT};

    /* Drops the message if the socket's buffer is full, so that the work never waits for the
     * caller. */
    if (poll(&item, 1, 0) > 0)
        (void)ipc_send(item.fd, &message,
                       offsetof(struct message, progress) + sizeof message.progress, NULL, 0);
}

static int child_main(int socket, void *context)
{
    struct helper_task *task = context;
    struct progress progress = {.update = send_progress, .context = &socket};
    struct message message = {.kind = MESSAGE_RESULT};
    struct error error = ERROR_INIT;
    int r;

    /* If the disk hangs, this process can't be killed and is left behind. It must not keep the
     * caller's sockets and locks open then. */
    if (task->directory >= 0)
        fd_close_others(0, (const int[]){socket, task->directory}, 2);
    r = task->work(task->context, task->progress == HELPER_REPORTS ? &progress : NULL, &error);
    error_pack(r, &error, &message.result);
    error_done(&error);
    r = ipc_send(socket, &message,
                 offsetof(struct message, result) + error_packet_length(&message.result), NULL, 0);
    return r < 0 ? 1 : 0;
}

static int start_helper_task(struct helper_task *task, struct helper **ret_helper,
                             struct error *error)
{
    struct helper *helper = allocate(sizeof *helper);
    int r;

    helper->leaf = LEAF_INIT;
    helper->waits_for_disk = task->directory >= 0;
    r = leaf_start(child_main, task, LEAF_DIES_WITH_PARENT, &helper->leaf, error);
    if (r < 0) {
        free(helper);
        return r;
    }
    *ret_helper = helper;
    return 0;
}

int helper_start(helper_work work, void *context, enum helper_progress progress,
                 struct helper **ret_helper, struct error *error)
{
    struct helper_task task = {
        .work = work, .context = context, .progress = progress, .directory = -1};

    return start_helper_task(&task, ret_helper, error);
}

void helper_require_progress(struct helper *helper, const char *name, unsigned seconds)
{
    helper->name = name;
    helper->stall_seconds = seconds;
}

/* Returns false if no message has arrived. */
static bool receive_message(struct helper *helper, const struct progress *progress)
{
    struct message message;
    ssize_t length = ipc_receive(helper->leaf.socket, &message, sizeof message, NULL, 0, 0);

    if (length == -EAGAIN)
        return false;
    if (length <= (ssize_t)offsetof(struct message, result)) {
        helper->ended = true;
    } else if (message.kind == MESSAGE_RESULT) {
        helper->ended = true;
        helper->result_length = (size_t)length - offsetof(struct message, result);
        helper->result = message.result;
    } else {
        helper->done = message.progress.done;
        progress_update(progress, message.progress.done, message.progress.total);
    }
    return true;
}

int helper_poll(struct helper *helper, const struct progress *progress)
{
    while (!helper->ended && receive_message(helper, progress))
        ;
    return helper->ended;
}

void helper_excuse_waits(struct helper *helper, const atomic_uint_least64_t *counter)
{
    helper->waits = counter;
}

static uint64_t count_signs_of_life(const struct helper *helper)
{
    return helper->done + (helper->waits ? *helper->waits : 0);
}

int helper_await(struct helper *helper, int fd, const struct progress *progress,
                 struct error *error)
{
    struct pollfd waits[] = {{.fd = helper->leaf.socket, .events = POLLIN},
                             {.fd = fd, .events = POLLIN}};
    uint64_t stalled_usec = 0;

    while (!helper->ended && !waits[1].revents) {
        const uint64_t begun = clock_now_usec(), signs = count_signs_of_life(helper);
        uint64_t waited;
        int r = interrupt_check(error);

        if (r < 0) {
            if (helper->waits_for_disk)
                leaf_abandon(&helper->leaf);
            else
                leaf_done(&helper->leaf);
            return r;
        }
        if (helper->stall_seconds && stalled_usec >= (uint64_t)helper->stall_seconds * 1000000) {
            leaf_abandon(&helper->leaf); /* it may be stuck in a driver */
            return error_set(error, "helper-hung", 0, "%s made no progress for %u s", helper->name,
                             helper->stall_seconds);
        }
        if (poll(waits, 2, INTERRUPT_CHECK_MSEC) == 0)
            (void)kill(helper->leaf.pid, SIGCONT); /* it may have been stopped by a signal */
        (void)helper_poll(helper, progress);
        /* After a much longer wait than requested, this process was stopped, probably together with
         * the helper. That time does not count. */
        waited = clock_now_usec() - begun;
        if (count_signs_of_life(helper) != signs)
            stalled_usec = 0;
        else if (waited < STOPPED_USEC)
            stalled_usec += waited;
    }
    return 0;
}

int helper_finish(struct helper *helper, const struct progress *progress, struct error *error)
{
    int r = helper_await(helper, -1, progress, error);

    if (r < 0)
        return r;
    if (helper->result_length == 0)
        return error_set(error, "helper-died", ECHILD, "A helper process ended without a result");
    return error_unpack(&helper->result, helper->result_length, error);
}

void helper_free(struct helper *helper)
{
    if (!helper)
        return;
    if (helper->result_length > 0)
        (void)leaf_finish(&helper->leaf);
    leaf_done(&helper->leaf);
    free(helper);
}

int helper_run(helper_work work, void *context, const struct progress *progress,
               struct error *error)
{
    return helper_run_on_disk(work, context, -1, progress, error);
}

int helper_run_on_disk(helper_work work, void *context, int directory,
                       const struct progress *progress, struct error *error)
{
    struct helper_task task = {.work = work,
                               .context = context,
                               .progress = progress ? HELPER_REPORTS : HELPER_IS_SILENT,
                               .directory = directory};
    struct helper *helper = NULL;
    int r = start_helper_task(&task, &helper, error);

    if (r < 0)
        return r;
    r = helper_finish(helper, progress, error);
    helper_free(helper);
    return r;
}

void *helper_memory(size_t size)
{
    void *memory =
        mmap(NULL, size ? size : 1, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    return memory == MAP_FAILED ? NULL : memory;
}

void helper_memory_free(void *memory, size_t size)
{
    if (memory)
        (void)munmap(memory, size ? size : 1);
}
