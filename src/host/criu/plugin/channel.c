/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/plugin/channel.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/ipc.h"

enum {
    TICK_MSEC = 50,
    /* For the first reply: a broker that does not accept this process as CRIU never answers. */
    GREETING_MSEC = 60 * 1000,
};

static int channel = -1;
static unsigned deadline_msec = GREETING_MSEC;

int channel_open(void)
{
    const char *text = getenv(BROKER_SOCKET_VARIABLE);
    int type = 0;
    socklen_t length = sizeof type;
    char *end;
    long number;

    if (!text || !*text)
        return 0;
    number = strtol(text, &end, 10);
    if (*end || number < 0 || number > 1 << 20)
        return -EINVAL;
    if (getsockopt((int)number, SOL_SOCKET, SO_TYPE, &type, &length) < 0 || type != SOCK_SEQPACKET)
        return -EBADF;
    /* Programs that CRIU starts must not inherit the socket: with it they could request device
     * memory. */
    (void)fcntl((int)number, F_SETFD, FD_CLOEXEC);
    channel = (int)number;
    return 1;
}

void channel_close(void)
{
    if (channel >= 0)
        (void)close(channel);
    channel = -1;
}

bool channel_is_open(void)
{
    return channel >= 0;
}

void channel_set_deadline(unsigned msec)
{
    deadline_msec = msec;
}

static int request_send(const struct broker_request *request, pid_t pid)
{
    int pidfd, r;

    if (pid <= 0)
        return ipc_send(channel, request, sizeof *request, NULL, 0);
    /* CRIU and the broker may be in different pid namespaces, where the same id means different
     * processes. A pidfd means the same one in both. */
    pidfd = (int)syscall(SYS_pidfd_open, pid, 0);
    if (pidfd < 0)
        return -errno;
    r = ipc_send(channel, request, sizeof *request, &pidfd, 1);
    (void)close(pidfd);
    return r;
}

void channel_send_last(struct broker_request *request)
{
    request->version = BROKER_PROTOCOL_VERSION;
    if (channel >= 0)
        (void)request_send(request, 0);
}

static int reply_receive(struct broker_reply *reply, int (*idle)(void *), void *context)
{
    for (unsigned waited = 0;; waited += TICK_MSEC) {
        ssize_t received = ipc_receive(channel, reply, sizeof *reply, NULL, 0, TICK_MSEC);
        int r;

        /* A reply ends with its message, so its length varies. */
        if (received > (ssize_t)offsetof(struct broker_reply, error.message) &&
            ((const char *)reply)[received - 1] == '\0')
            return 0;
        if (received != -EAGAIN)
            return -EPIPE;
        if (deadline_msec && waited >= deadline_msec)
            return -ETIME;
        r = idle ? idle(context) : 0;
        if (r < 0)
            return r;
    }
}

int channel_request(struct broker_request *request, pid_t pid, int (*idle)(void *), void *context,
                    struct broker_reply *ret_reply)
{
    int r = -EPIPE;

    request->version = BROKER_PROTOCOL_VERSION;
    if (channel >= 0)
        r = request_send(request, pid);
    if (r == 0)
        r = reply_receive(ret_reply, idle, context);
    if (r == 0)
        return ret_reply->error.result;
    memset(ret_reply, 0, sizeof *ret_reply);
    (void)snprintf(ret_reply->error.message, sizeof ret_reply->error.message,
                   "no answer from the broker (%s)", r == -EPIPE ? "it is gone" : strerror(-r));
    /* A late reply would be taken for that to the next request. */
    channel_close();
    return r;
}
