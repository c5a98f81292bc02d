/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/firewall.h"

#include <arpa/inet.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

struct part {
    struct nlmsghdr header;
    struct nfgenmsg family;
};

static struct part make_part(uint16_t type, uint8_t family, uint16_t subsystem)
{
    return (struct part){
        .header = {.nlmsg_len = sizeof(struct part),
                   .nlmsg_type = type,
                   .nlmsg_flags = NLM_F_REQUEST},
        .family = {.nfgen_family = family, .version = NFNETLINK_V0, .res_id = htons(subsystem)}};
}

void firewall_unblock(const char *table)
{
    /* The kernel accepts changes of nftables only between the begin and the end of a batch. */
    struct {
        struct part begin, remove;
        struct nlattr attribute;
        char name[NFT_NAME_MAXLEN];
    } request = {
        .begin = make_part(NFNL_MSG_BATCH_BEGIN, AF_UNSPEC, NFNL_SUBSYS_NFTABLES),
        .remove = make_part(NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_DELTABLE, NFPROTO_INET, 0),
        .attribute = {.nla_type = NFTA_TABLE_NAME},
    };
    struct part end = make_part(NFNL_MSG_BATCH_END, AF_UNSPEC, NFNL_SUBSYS_NFTABLES);
    CLEANUP(close_fd) int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    size_t length = strlen(table) + 1;

    if (fd < 0 || !text_starts_with(table, FIREWALL_PREFIX) ||
        NLA_ALIGN(length) + sizeof end > sizeof request.name)
        return;
    memcpy(request.name, table, length);
    request.attribute.nla_len = (uint16_t)(sizeof request.attribute + length);
    request.remove.header.nlmsg_len += sizeof request.attribute + NLA_ALIGN(length);
    /* The end message has to follow the name directly, so it can't be a member of `request`. */
    memcpy(request.name + NLA_ALIGN(length), &end, sizeof end);
    (void)send(fd, &request, sizeof request - sizeof request.name + NLA_ALIGN(length) + sizeof end,
               0);
}
