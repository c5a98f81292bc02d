/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/netfilter.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <string.h>
#include <sys/socket.h>

static void append_aligned(struct netfilter_request *request, const void *data, size_t length)
{
    uint32_t total;

    assert(request->length + NLMSG_ALIGN(length) <= sizeof request->data);
    memcpy(request->data + request->length, data, length);
    request->length += NLMSG_ALIGN(length);
    total = (uint32_t)(request->length - request->message);
    memcpy(request->data + request->message, &total, sizeof total); /* nlmsg_len */
}

void netfilter_add_message(struct netfilter_request *request, uint16_t type, uint16_t flags,
                           uint8_t family, uint16_t resource)
{
    const struct nlmsghdr header = {.nlmsg_type = type, .nlmsg_flags = NLM_F_REQUEST | flags};
    const struct nfgenmsg subject = {
        .nfgen_family = family, .version = NFNETLINK_V0, .res_id = htons(resource)};

    request->message = request->length;
    append_aligned(request, &header, sizeof header);
    append_aligned(request, &subject, sizeof subject);
}

void netfilter_add_batch_mark(struct netfilter_request *request, uint16_t type)
{
    netfilter_add_message(request, type, 0, AF_UNSPEC, NFNL_SUBSYS_NFTABLES);
}

void netfilter_add_data(struct netfilter_request *request, uint16_t type, const void *data,
                        size_t length)
{
    const struct nlattr attribute = {.nla_len = (uint16_t)(sizeof attribute + length),
                                     .nla_type = type};

    append_aligned(request, &attribute, sizeof attribute);
    append_aligned(request, data, length);
}

void netfilter_add_text(struct netfilter_request *request, uint16_t type, const char *text)
{
    netfilter_add_data(request, type, text, strlen(text) + 1);
}

void netfilter_add_number(struct netfilter_request *request, uint16_t type, uint32_t number)
{
    const uint32_t value = htonl(number);

    netfilter_add_data(request, type, &value, sizeof value);
}

size_t netfilter_begin_nested(struct netfilter_request *request, uint16_t type)
{
    const size_t begun = request->length;

    netfilter_add_data(request, type | NLA_F_NESTED, "", 0);
    return begun;
}

void netfilter_end_nested(struct netfilter_request *request, size_t begun)
{
    const uint16_t length = (uint16_t)(request->length - begun);

    memcpy(request->data + begun, &length, sizeof length); /* nla_len */
}

int netfilter_open(void)
{
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_NETFILTER);

    return fd < 0 ? -errno : fd;
}

int netfilter_call(int socket, const struct netfilter_request *request)
{
    struct {
        struct nlmsghdr header;
        int result;
    } answer;
    int r = 0;

    if (send(socket, request->data, request->length, 0) < 0)
        return -errno;
    /* The kernel has done the work by now. Without NLM_F_ACK, it answers only after a failure. */
    while (recv(socket, &answer, sizeof answer, 0) == (ssize_t)sizeof answer) {
        if (r == 0 && answer.header.nlmsg_type == NLMSG_ERROR)
            r = answer.result;
    }
    return r;
}

const void *netfilter_find(const void *message, size_t length, uint16_t type, size_t least,
                           size_t *ret_length)
{
    struct nlattr attribute;

    for (size_t at = NLMSG_SPACE(sizeof(struct nfgenmsg)); at + sizeof attribute <= length;
         at += NLMSG_ALIGN(attribute.nla_len)) {
        memcpy(&attribute, (const char *)message + at, sizeof attribute);
        if (attribute.nla_len < sizeof attribute || attribute.nla_len > length - at)
            break;
        if (attribute.nla_type != type || attribute.nla_len - sizeof attribute < least)
            continue;
        if (ret_length)
            *ret_length = attribute.nla_len - sizeof attribute;
        return (const char *)message + at + sizeof attribute;
    }
    return NULL;
}
