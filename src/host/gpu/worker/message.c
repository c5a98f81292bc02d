/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/worker/message.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/error-packet.h"
#include "base/basic/ipc.h"

/* Followed by `count` struct cuda_process and the text with its final zero, or none. */
struct request_header {
    uint32_t step, count, timeout_msec, text_length;
};

/* Followed by `count` struct cuda_process and as much of a struct error_packet as is needed. */
struct answer_header {
    double seconds;
    uint64_t count;
};

size_t worker_message_space(void)
{
    return sizeof(struct answer_header) + WORKER_PROCESSES_MAX * sizeof(struct cuda_process) +
           sizeof(struct error_packet) + WORKER_TEXT_MAX;
}

int worker_request_send(int socket, const struct worker_request *request)
{
    size_t text_length = request->text ? strlen(request->text) + 1 : 0;
    const struct request_header header = {.step = request->step,
                                          .count = (uint32_t)request->count,
                                          .timeout_msec = request->timeout_msec,
                                          .text_length = (uint32_t)text_length};
    const struct iovec parts[] = {
        {.iov_base = (void *)(uintptr_t)&header, .iov_len = sizeof header},
        {.iov_base = (void *)(uintptr_t)request->processes,
         .iov_len = request->count * sizeof *request->processes},
        {.iov_base = (void *)(uintptr_t)request->text, .iov_len = text_length}};

    if (request->count > WORKER_PROCESSES_MAX || text_length > WORKER_TEXT_MAX)
        return -E2BIG;
    return ipc_send_parts(socket, parts, 3, &request->directory, request->directory >= 0 ? 1 : 0);
}

int worker_request_receive(int socket, void *space, int timeout_msec,
                           struct worker_request *ret_request)
{
    const struct request_header *header = space;
    CLEANUP(close_fd) int directory = -1;
    ssize_t length =
        ipc_receive(socket, space, worker_message_space(), &directory, 1, timeout_msec);
    const char *text;
    size_t processes;

    if (length <= 0)
        return length == 0 ? -EPIPE : (int)length;
    if (length < (ssize_t)sizeof *header || header->count > WORKER_PROCESSES_MAX)
        return -EBADMSG;
    processes = header->count * sizeof(struct cuda_process);
    if ((size_t)length != sizeof *header + processes + header->text_length)
        return -EBADMSG;
    text = (const char *)(header + 1) + processes;
    if (header->text_length > 0 && text[header->text_length - 1])
        return -EBADMSG;
    *ret_request = (struct worker_request){.step = (enum worker_step)header->step,
                                           .processes = (const void *)(header + 1),
                                           .count = header->count,
                                           .timeout_msec = header->timeout_msec,
                                           .text = header->text_length ? text : NULL,
                                           .directory = steal_fd(&directory)};
    return 0;
}

int worker_answer_send(int socket, int result, const struct worker_answer *answer,
                       const struct error *error)
{
    const struct answer_header header = {.seconds = answer ? answer->seconds : 0,
                                         .count = answer ? answer->count : 0};
    int fd = answer ? answer->fd : -1;
    struct error_packet packet;
    struct iovec parts[] = {{.iov_base = (void *)(uintptr_t)&header, .iov_len = sizeof header},
                            {.iov_base = answer ? answer->processes : NULL,
                             .iov_len = header.count * sizeof(struct cuda_process)},
                            {.iov_base = &packet}};

    error_pack(result, error, &packet);
    parts[2].iov_len = error_packet_length(&packet);
    return ipc_send_parts(socket, parts, 3, &fd, fd >= 0 ? 1 : 0);
}

int worker_answer_receive(int socket, void *space, int timeout_msec, int *ret_result,
                          struct worker_answer *ret_answer, struct error *error)
{
    struct answer_header *header = space;
    struct error_packet packet = {.result = 0};
    CLEANUP(close_fd) int fd = -1;
    ssize_t length = ipc_receive(socket, space, worker_message_space(), &fd, 1, timeout_msec);
    size_t before, left;

    if (length <= 0)
        return length == 0 ? -EPIPE : (int)length;
    if (length < (ssize_t)sizeof *header || header->count > WORKER_PROCESSES_MAX)
        return -EBADMSG;
    before = sizeof *header + header->count * sizeof(struct cuda_process);
    if ((size_t)length < before || (size_t)length - before > sizeof packet)
        return -EBADMSG;
    left = (size_t)length - before;
    memcpy(&packet, (const char *)space + before, left);
    *ret_result = error_unpack(&packet, left, error);
    *ret_answer = (struct worker_answer){.processes = (void *)(header + 1),
                                         .count = header->count,
                                         .seconds = header->seconds,
                                         .fd = steal_fd(&fd)};
    return 0;
}
