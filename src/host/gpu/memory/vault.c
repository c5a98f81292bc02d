/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/vault.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

void vault_raise_limit(struct rlimit *ret_before)
{
    struct rlimit raised;

    if (getrlimit(RLIMIT_NOFILE, ret_before) < 0)
        *ret_before = (struct rlimit){.rlim_cur = 0};
    raised = (struct rlimit){.rlim_cur = ret_before->rlim_max, .rlim_max = ret_before->rlim_max};
    if (ret_before->rlim_cur < raised.rlim_cur)
        (void)setrlimit(RLIMIT_NOFILE, &raised);
}

void vault_restore_limit(const struct rlimit *before)
{
    if (before->rlim_cur < before->rlim_max)
        (void)setrlimit(RLIMIT_NOFILE, before);
}

int vault_send(int socket, const struct msghdr *message)
{
    struct rlimit before;
    ssize_t n = sendmsg(socket, message, MSG_NOSIGNAL | MSG_DONTWAIT);

    /* A user can have only as many descriptors in sockets as a process may have open. So the limit
     * is raised for a moment if that is the reason for an error. */
    if (n >= 0 || errno != ETOOMANYREFS)
        return n >= 0 ? 0 : -errno;
    vault_raise_limit(&before);
    n = sendmsg(socket, message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0)
        n = -errno;
    vault_restore_limit(&before);
    return n >= 0 ? 0 : (int)n;
}

static int packet_make(const int *fds, size_t count, const void *body, size_t length)
{
    union {
        struct cmsghdr header;
        char space[CMSG_SPACE(VAULT_GROUPS * sizeof(int))];
    } control = {0};
    struct iovec part = {(void *)(uintptr_t)body, length};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control.space,
                             .msg_controllen = CMSG_SPACE(count * sizeof(int))};
    int ends[2], r;

    _Static_assert(VAULT_GROUP <= VAULT_GROUPS, "room for descriptors");
    if (count == 0)
        return -EINVAL;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    control.header = (struct cmsghdr){.cmsg_len = CMSG_LEN(count * sizeof(int)),
                                      .cmsg_level = SOL_SOCKET,
                                      .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(&control.header), fds, count * sizeof(int));
    r = vault_send(ends[0], &message);
    /* The message stays in the queue of the other end, which nobody can add to any more. */
    (void)close(ends[0]);
    if (r == 0)
        return ends[1];
    (void)close(ends[1]);
    return r;
}

static size_t take_descriptors(struct msghdr *message, int *fds)
{
    enum { PIDFD = 4 }; /* SCM_PIDFD */
    size_t count = 0;

    for (struct cmsghdr *header = CMSG_FIRSTHDR(message); header;
         header = CMSG_NXTHDR(message, header)) {
        int pidfd;

        /* The creator of the socket may have requested more control messages: the sender's
         * credentials, which come first, and a pidfd. */
        if (header->cmsg_level != SOL_SOCKET)
            continue;
        if (header->cmsg_type == SCM_RIGHTS) {
            count = (header->cmsg_len - CMSG_LEN(0)) / sizeof(int);
            memcpy(fds, CMSG_DATA(header), count * sizeof(int));
        } else if (header->cmsg_type == PIDFD) {
            memcpy(&pidfd, CMSG_DATA(header), sizeof pidfd);
            (void)close(pidfd);
        }
    }
    return count;
}

/* Reads a message without removing it. Returns the number of descriptors. The body must have all
 * `length` bytes, or with `unit` as many bytes for each descriptor. */
static int packet_look(int packet, int *fds, size_t maximum, void *body, size_t length, size_t unit)
{
    union {
        struct cmsghdr header;
        char space[CMSG_SPACE(VAULT_GROUPS * sizeof(int))];
    } control;
    struct iovec part = {body, length};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control.space,
                             .msg_controllen = CMSG_SPACE(maximum * sizeof(int))};
    ssize_t n = recvmsg(packet, &message, MSG_PEEK | MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    size_t count;

    if (n < 0)
        return -errno;
    count = take_descriptors(&message, fds);
    if (count > 0 && !(message.msg_flags & (MSG_CTRUNC | MSG_TRUNC)) &&
        (size_t)n == (unit ? count * unit : length))
        return (int)count;
    for (size_t i = 0; i < count; i++)
        (void)close(fds[i]);
    return -EBADMSG;
}

int vault_group_make(const int *fds, const struct vault_object *objects, size_t count)
{
    return packet_make(fds, count, objects, count * sizeof *objects);
}

int vault_group_look(int group, int *fds, struct vault_object *objects)
{
    struct vault_object ignored[VAULT_GROUP];

    return packet_look(group, fds, VAULT_GROUP, objects ? objects : ignored, sizeof ignored,
                       sizeof ignored[0]);
}

int vault_make(const int *groups, size_t count, const struct vault_header *header)
{
    return packet_make(groups, count, header, sizeof *header);
}

int vault_look(int vault, int *groups, struct vault_header *ret_header)
{
    return packet_look(vault, groups, VAULT_GROUPS, ret_header, sizeof *ret_header, 0);
}

static void close_all(int *fds, size_t *count)
{
    for (size_t i = 0; i < *count; i++)
        (void)close(fds[i]);
    *count = 0;
}

static int finish_group(struct vault_packing *packing)
{
    int group;

    if (packing->group_count == VAULT_GROUPS)
        return -E2BIG;
    group = vault_group_make(packing->fds, packing->objects, packing->waiting);
    if (group < 0)
        return group;
    close_all(packing->fds, &packing->waiting);
    packing->groups[packing->group_count++] = group;
    return 0;
}

int vault_pack(struct vault_packing *packing, int fd, const struct vault_object *object)
{
    int r = packing->waiting == VAULT_GROUP ? finish_group(packing) : 0;

    if (r < 0) {
        (void)close(fd);
        return r;
    }
    packing->fds[packing->waiting] = fd;
    packing->objects[packing->waiting++] = *object;
    packing->header.count++;
    return 0;
}

int vault_pack_end(struct vault_packing *packing)
{
    int r = packing->waiting > 0 ? finish_group(packing) : 0;

    if (r < 0)
        return r;
    return packing->group_count == 0
               ? -ENODATA
               : vault_make(packing->groups, packing->group_count, &packing->header);
}

void vault_packing_done(struct vault_packing *packing)
{
    close_all(packing->fds, &packing->waiting);
    close_all(packing->groups, &packing->group_count);
}

int vault_number_gpu(struct vault_header *header, const struct stasis_cu_uuid *uuid)
{
    uint32_t gpu = 0;

    while (gpu < header->gpu_count && memcmp(&header->gpus[gpu], uuid, sizeof *uuid) != 0)
        gpu++;
    if (gpu == VAULT_GPUS)
        return -E2BIG;
    if (gpu == header->gpu_count)
        header->gpus[header->gpu_count++] = *uuid;
    return (int)gpu;
}
