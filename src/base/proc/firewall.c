/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/firewall.h"

#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/netfilter.h"

void firewall_unblock(const char *table)
{
    CLEANUP(close_fd) int fd = netfilter_open();
    struct netfilter_request request = {0};

    if (fd < 0 || !text_starts_with(table, FIREWALL_PREFIX) || strlen(table) >= NFT_NAME_MAXLEN)
        return;
    netfilter_add_batch_mark(&request, NFNL_MSG_BATCH_BEGIN);
    netfilter_add_message(&request, NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_DELTABLE, 0, NFPROTO_INET,
                          0);
    netfilter_add_text(&request, NFTA_TABLE_NAME, table);
    netfilter_add_batch_mark(&request, NFNL_MSG_BATCH_END);
    (void)netfilter_call(fd, &request);
}
