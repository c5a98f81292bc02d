/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/gate-table.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nf_tables_compat.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/xt_NFQUEUE.h>
#include <linux/netlink.h>
#include <netinet/tcp.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/netfilter.h"

#define GATE_CHAIN "input"

enum {
    NFQUEUE_REVISION = 3, /* of struct xt_NFQ_info_v3 */
    TCP_FLAGS_OFFSET = 13,
};

/* An expression of a rule, while its attributes are added. */
struct expression {
    size_t element, data;
};

static struct expression begin_expression(struct netfilter_request *request, const char *name)
{
    struct expression expression = {.element = netfilter_begin_nested(request, NFTA_LIST_ELEM)};

    netfilter_add_text(request, NFTA_EXPR_NAME, name);
    expression.data = netfilter_begin_nested(request, NFTA_EXPR_DATA);
    return expression;
}

static void end_expression(struct netfilter_request *request, struct expression expression)
{
    netfilter_end_nested(request, expression.data);
    netfilter_end_nested(request, expression.element);
}

static void add_rule_value(struct netfilter_request *request, uint16_t type, const void *value,
                           size_t length)
{
    const size_t begun = netfilter_begin_nested(request, type);

    netfilter_add_data(request, NFTA_DATA_VALUE, value, length);
    netfilter_end_nested(request, begun);
}

/* The rule goes on only if what was loaded last has this value. */
static void match_loaded(struct netfilter_request *request, const void *value, size_t length)
{
    const struct expression expression = begin_expression(request, "cmp");

    netfilter_add_number(request, NFTA_CMP_SREG, NFT_REG_1);
    netfilter_add_number(request, NFTA_CMP_OP, NFT_CMP_EQ);
    add_rule_value(request, NFTA_CMP_DATA, value, length);
    end_expression(request, expression);
}

static void match_meta(struct netfilter_request *request, uint32_t key, const void *value,
                       size_t length)
{
    const struct expression expression = begin_expression(request, "meta");

    netfilter_add_number(request, NFTA_META_KEY, key);
    netfilter_add_number(request, NFTA_META_DREG, NFT_REG_1);
    end_expression(request, expression);
    match_loaded(request, value, length);
}

static void load_tcp_header(struct netfilter_request *request, uint32_t offset, uint32_t length)
{
    const struct expression expression = begin_expression(request, "payload");

    netfilter_add_number(request, NFTA_PAYLOAD_BASE, NFT_PAYLOAD_TRANSPORT_HEADER);
    netfilter_add_number(request, NFTA_PAYLOAD_OFFSET, offset);
    netfilter_add_number(request, NFTA_PAYLOAD_LEN, length);
    netfilter_add_number(request, NFTA_PAYLOAD_DREG, NFT_REG_1);
    end_expression(request, expression);
}

static void match_first_packet(struct netfilter_request *request)
{
    struct expression expression;

    load_tcp_header(request, TCP_FLAGS_OFFSET, 1);
    expression = begin_expression(request, "bitwise");
    netfilter_add_number(request, NFTA_BITWISE_SREG, NFT_REG_1);
    netfilter_add_number(request, NFTA_BITWISE_DREG, NFT_REG_1);
    netfilter_add_number(request, NFTA_BITWISE_LEN, 1);
    add_rule_value(request, NFTA_BITWISE_MASK, &(uint8_t){TH_SYN | TH_ACK}, 1);
    add_rule_value(request, NFTA_BITWISE_XOR, &(uint8_t){0}, 1);
    end_expression(request, expression);
    match_loaded(request, &(uint8_t){TH_SYN}, 1);
}

static void add_table_message(struct netfilter_request *request, uint16_t type, uint16_t flags)
{
    netfilter_add_message(request, (uint16_t)(NFNL_SUBSYS_NFTABLES << 8 | type),
                          NLM_F_CREATE | flags, NFPROTO_INET, 0);
}

/* Begins a rule for the first packets to the port. Returns what netfilter_end_nested() needs. */
static size_t begin_port_rule(struct netfilter_request *request, const char *table, uint16_t port)
{
    size_t begun;

    add_table_message(request, NFT_MSG_NEWRULE, NLM_F_APPEND);
    netfilter_add_text(request, NFTA_RULE_TABLE, table);
    netfilter_add_text(request, NFTA_RULE_CHAIN, GATE_CHAIN);
    begun = netfilter_begin_nested(request, NFTA_RULE_EXPRESSIONS);
    match_meta(request, NFT_META_L4PROTO, &(uint8_t){IPPROTO_TCP}, 1);
    load_tcp_header(request, offsetof(struct tcphdr, th_dport), sizeof port);
    match_loaded(request, &(uint16_t){htons(port)}, sizeof port);
    match_first_packet(request);
    return begun;
}

/* A verdict can't reject a packet, but it can mark it and send it through the chain again. */
static void add_reject_rule(struct netfilter_request *request, const char *table, uint16_t port)
{
    const size_t begun = begin_port_rule(request, table, port);
    struct expression expression;

    match_meta(request, NFT_META_MARK, &(uint32_t){GATE_REFUSED_MARK}, sizeof(uint32_t));
    expression = begin_expression(request, "reject");
    netfilter_add_number(request, NFTA_REJECT_TYPE, NFT_REJECT_TCP_RST);
    end_expression(request, expression);
    netfilter_end_nested(request, begun);
}

static void add_queue_statement(struct netfilter_request *request, uint16_t queue)
{
    const struct expression expression = begin_expression(request, "queue");

    netfilter_add_data(request, NFTA_QUEUE_NUM, &(uint16_t){htons(queue)}, sizeof queue);
    netfilter_add_data(request, NFTA_QUEUE_FLAGS, &(uint16_t){htons(NFT_QUEUE_FLAG_BYPASS)},
                       sizeof(uint16_t));
    end_expression(request, expression);
}

/* The target of iptables. If it is a module, the kernel does not load it for the family "inet". */
static void add_queue_target(struct netfilter_request *request, uint16_t queue)
{
    const struct xt_NFQ_info_v3 target = {
        .queuenum = queue, .queues_total = 1, .flags = NFQ_FLAG_BYPASS};
    const struct expression expression = begin_expression(request, "target");

    netfilter_add_text(request, NFTA_TARGET_NAME, "NFQUEUE");
    netfilter_add_number(request, NFTA_TARGET_REV, NFQUEUE_REVISION);
    netfilter_add_data(request, NFTA_TARGET_INFO, &target, sizeof target);
    end_expression(request, expression);
}

static int send_gate_table(int socket, uint16_t port, uint16_t queue,
                           void (*add_queue)(struct netfilter_request *, uint16_t))
{
    CLEANUP(free_ptr) char *table = text_format("stasis-gate-%u", queue);
    struct netfilter_request request = {0};
    size_t hook, rule;

    netfilter_add_batch_mark(&request, NFNL_MSG_BATCH_BEGIN);
    add_table_message(&request, NFT_MSG_NEWTABLE, NLM_F_EXCL);
    netfilter_add_text(&request, NFTA_TABLE_NAME, table);
    netfilter_add_number(&request, NFTA_TABLE_FLAGS, NFT_TABLE_F_OWNER);
    add_table_message(&request, NFT_MSG_NEWCHAIN, 0);
    netfilter_add_text(&request, NFTA_CHAIN_TABLE, table);
    netfilter_add_text(&request, NFTA_CHAIN_NAME, GATE_CHAIN);
    netfilter_add_text(&request, NFTA_CHAIN_TYPE, "filter");
    hook = netfilter_begin_nested(&request, NFTA_CHAIN_HOOK);
    netfilter_add_number(&request, NFTA_HOOK_HOOKNUM, NF_INET_LOCAL_IN);
    netfilter_add_number(&request, NFTA_HOOK_PRIORITY, 0);
    netfilter_end_nested(&request, hook);
    add_reject_rule(&request, table, port);
    rule = begin_port_rule(&request, table, port);
    add_queue(&request, queue);
    netfilter_end_nested(&request, rule);
    netfilter_add_batch_mark(&request, NFNL_MSG_BATCH_END);
    return netfilter_call(socket, &request);
}

int gate_table_create(int socket, uint16_t port, uint16_t queue)
{
    /* The kernel loads the modules of nftables' own expressions by itself. */
    int r = send_gate_table(socket, port, queue, add_queue_statement);

    /* A kernel without CONFIG_NFT_QUEUE has undone the whole request. */
    return r == -ENOENT ? send_gate_table(socket, port, queue, add_queue_target) : r;
}
