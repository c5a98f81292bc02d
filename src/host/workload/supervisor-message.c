/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/supervisor-message.h"

#include <errno.h>
#include <string.h>

#include "base/basic/ipc.h"

enum { HEADER_LENGTH = offsetof(struct supervisor_message, failure) };

static int send_message(int socket, const struct supervisor_message *message)
{
    return ipc_send(socket, message, HEADER_LENGTH + message->length, NULL, 0);
}

int supervisor_send_begun(int socket, const struct supervisor_begun *begun)
{
    struct supervisor_message message = {.type = SUPERVISOR_BEGUN,
                                         .root = begun->root,
                                         .main = begun->main,
                                         .helper = begun->helper};

    return send_message(socket, &message);
}

void supervisor_send_failed(int socket, int result, const struct error *error)
{
    struct supervisor_message message = {.type = SUPERVISOR_FAILED};

    error_pack(result, error, &message.failure);
    message.length = error_packet_length(&message.failure);
    (void)send_message(socket, &message);
}

int supervisor_send_release(int socket, pid_t root)
{
    struct supervisor_message message = {.type = SUPERVISOR_RELEASE, .root = root};

    return send_message(socket, &message);
}

int supervisor_send_released(int socket)
{
    struct supervisor_message message = {.type = SUPERVISOR_RELEASED};

    return send_message(socket, &message);
}

int supervisor_send_size(int socket, const struct winsize *size)
{
    struct supervisor_message message = {
        .type = SUPERVISOR_SIZE, .length = sizeof *size, .size = *size};

    return send_message(socket, &message);
}

int supervisor_send_input(int socket, const void *data, size_t length)
{
    const char *next = data;

    while (length > 0) {
        struct supervisor_message message = {.type = SUPERVISOR_INPUT};
        int r;

        message.length = length < sizeof message.input ? length : sizeof message.input;
        memcpy(message.input, next, message.length);
        r = send_message(socket, &message);
        if (r < 0)
            return r;
        next += message.length;
        length -= message.length;
    }
    return 0;
}

/* Checks that the length of a message fits its type. */
static int check_message(const struct supervisor_message *message, size_t length)
{
    if (length < HEADER_LENGTH || message->length != length - HEADER_LENGTH)
        return -EBADMSG;
    if (message->type == SUPERVISOR_SIZE && message->length != sizeof message->size)
        return -EBADMSG;
    if (message->type == SUPERVISOR_INPUT && message->length > sizeof message->input)
        return -EBADMSG;
    return 0;
}

int supervisor_receive(int socket, struct supervisor_message *ret_message)
{
    ssize_t length =
        ipc_receive(socket, ret_message, sizeof *ret_message, NULL, 0, IPC_WAIT_FOREVER);
    int r;

    if (length <= 0)
        return (int)length;
    r = check_message(ret_message, (size_t)length);
    return r < 0 ? r : 1;
}

int supervisor_receive_begun(int socket, struct supervisor_begun *ret_begun, struct error *error)
{
    struct supervisor_message message;
    int r = supervisor_receive(socket, &message);

    if (r <= 0)
        return error_set(error, "workload-died", r < 0 ? r : ECONNRESET,
                         "The workload's supervisor ended before the workload was started");
    if (message.type == SUPERVISOR_FAILED)
        return error_unpack(&message.failure, message.length, error);
    *ret_begun = (struct supervisor_begun){
        .root = message.root, .main = message.main, .helper = message.helper};
    return 0;
}

int supervisor_receive_released(int socket)
{
    struct supervisor_message message;
    int r = supervisor_receive(socket, &message);

    if (r < 0)
        return r;
    return r > 0 && message.type == SUPERVISOR_RELEASED ? 0 : -ECONNRESET;
}
