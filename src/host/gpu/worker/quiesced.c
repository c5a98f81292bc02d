/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Processes that the broker has quiesced or saved. Until the snapshot is committed
 * and the processes have ended, the broker is responsible for them. After a commit CRIU ends them.
 * But if the owner dies or changes its mind before it has answered CRIU, they run again and need
 * their device memory.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "host/gpu/worker/broker.h"

enum { END_WAIT_USEC = 1000 * 1000 };

void quiesced_add(struct broker *broker, const struct cuda_process *process)
{
    for (size_t i = 0; i < broker->quiesced_count; i++) {
        if (broker->quiesced[i].process.pid == process->pid)
            return;
    }
    /* A process that is missing in the list could stay stopped for ever. If there is no memory for
     * the entry, this program ends. Its owner then starts another broker, which brings back all
     * processes. */
    if (ARRAY_GROW(broker->quiesced, broker->quiesced_count) < 0)
        abort();
    broker->quiesced[broker->quiesced_count++] = (struct quiesced_process){
        .process = *process, .pidfd = pidfd_of(process->pid), .memory = -1};
}

void quiesced_keep_memory(struct broker *broker, pid_t pid, int fd)
{
    for (size_t i = 0; i < broker->quiesced_count; i++) {
        if (broker->quiesced[i].process.pid != pid)
            continue;
        close_fd(&broker->quiesced[i].memory);
        broker->quiesced[i].memory = fd_duplicate(fd, 3);
    }
}

void quiesced_keep_sink(struct broker *broker, const struct worker_request *request)
{
    for (size_t i = 0; request->directory >= 0 && i < request->count; i++) {
        if (device_path_at(request->processes[i].path)->saves_to_sink)
            quiesced_keep_memory(broker, request->processes[i].pid, request->directory);
    }
}

static void quiesced_drop(struct broker *broker, size_t index)
{
    close_fd(&broker->quiesced[index].pidfd);
    close_fd(&broker->quiesced[index].memory);
    broker->quiesced[index] = broker->quiesced[--broker->quiesced_count];
}

void quiesced_remove(struct broker *broker, pid_t pid)
{
    for (size_t i = 0; i < broker->quiesced_count; i++) {
        if (broker->quiesced[i].process.pid == pid) {
            quiesced_drop(broker, i);
            return;
        }
    }
}

void quiesced_remove_all(struct broker *broker)
{
    while (broker->quiesced_count > 0)
        quiesced_drop(broker, broker->quiesced_count - 1);
    free(broker->quiesced);
    broker->quiesced = NULL;
}

static bool quiesced_ended(const struct quiesced_process *quiesced)
{
    return quiesced->pidfd >= 0 && pidfd_ended(quiesced->pidfd);
}

int quiesced_abort_one(struct broker *broker, const struct cuda_process *process,
                       struct error *error)
{
    struct worker_request request = {
        .step = STEP_ABORT, .processes = process, .count = 1, .directory = -1};
    struct error own = ERROR_INIT;
    int r;

    for (size_t i = 0; i < broker->quiesced_count; i++) {
        if (broker->quiesced[i].process.pid == process->pid)
            request.directory = broker->quiesced[i].memory;
    }
    r = device_leaves_do(&broker->leaves, &request, 0, NULL, &own);
    if (r == -EPIPE) { /* the leaf has died; the next attempt starts another one */
        error_done(&own);
        r = device_leaves_do(&broker->leaves, &request, 0, NULL, &own);
    }
    error_move(error, &own);
    return r;
}

int quiesced_abort(struct broker *broker, struct error *error)
{
    int first = 0;

    /* Backwards, because quiesced_drop() moves the last entry into the gap. */
    for (size_t i = broker->quiesced_count; i-- > 0;) {
        const struct quiesced_process *quiesced = &broker->quiesced[i];
        struct error own = ERROR_INIT;
        int r = 0;

        if (!quiesced_ended(quiesced))
            r = quiesced_abort_one(broker, &quiesced->process, &own);
        /* An error does not matter if the process has ended meanwhile. */
        if (r < 0 && quiesced_ended(quiesced))
            r = 0;
        if (r == 0)
            quiesced_drop(broker, i);
        if (r < 0 && first == 0) {
            first = r;
            error_move(error, &own);
        }
        error_done(&own);
    }
    return first;
}

/* Releases what was kept for processes that have ended. */
static void release_ended(struct broker *broker)
{
    for (size_t i = broker->quiesced_count; i-- > 0;) {
        const struct quiesced_process *quiesced = &broker->quiesced[i];
        const struct worker_request request = {
            .step = STEP_RELEASE, .processes = &quiesced->process, .count = 1, .directory = -1};

        if (!quiesced_ended(quiesced) && !process_is_ending(quiesced->process.pid))
            continue;
        (void)device_leaves_do(&broker->leaves, &request, 0, NULL, NULL);
        quiesced_drop(broker, i);
    }
}

/* Waits until one of the processes has ended. Returns false when the time is over. */
static bool quiesced_wait(const struct broker *broker, uint64_t deadline)
{
    CLEANUP(free_ptr)
    struct pollfd *ends = allocate((broker->quiesced_count + 1) * sizeof *ends);
    uint64_t now = clock_now_usec();

    if (now >= deadline)
        return false;
    for (size_t i = 0; i < broker->quiesced_count; i++)
        ends[i] = (struct pollfd){.fd = broker->quiesced[i].pidfd, .events = POLLIN};
    return poll(ends, broker->quiesced_count, (int)((deadline - now) / 1000 + 1)) != 0;
}

/* Saves processes again that have begun to return. For one that is still saved the driver refuses,
 * which does no harm. */
static void quiesced_save(struct broker *broker)
{
    for (size_t i = broker->quiesced_count; i-- > 0;) {
        const struct worker_request request = {.step = STEP_SAVE,
                                               .processes = &broker->quiesced[i].process,
                                               .count = 1,
                                               .directory = -1};

        (void)device_leaves_do(&broker->leaves, &request, 0, NULL, NULL);
    }
    quiesced_remove_all(broker);
    keeper_release(broker);
}

int quiesced_settle(struct broker *broker, struct error *error)
{
    uint64_t deadline = clock_now_usec() + END_WAIT_USEC;

    if (broker->mark && faccessat(broker->mark_directory, broker->mark, F_OK, 0) == 0) {
        quiesced_save(broker);
        return 0;
    }
    release_ended(broker);
    /* After a commit CRIU ends the processes, which may take a moment. */
    while (broker->committed && broker->quiesced_count > 0 && quiesced_wait(broker, deadline))
        release_ended(broker);
    release_ended(broker);
    return quiesced_abort(broker, error);
}
