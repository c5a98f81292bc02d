/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to netfilter, over a socket of NETLINK_NETFILTER (netlink(7)). */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* One or more messages. Callers add no more than fits. May be zeroed. */
struct netfilter_request {
    _Alignas(uint32_t) char data[2048];
    size_t length;
    size_t message; /* where the last message begins */
};

/* Begins a message. `type` has its subsystem in the upper byte. `flags`: NLM_F_…. */
void netfilter_add_message(struct netfilter_request *request, uint16_t type, uint16_t flags,
                           uint8_t family, uint16_t resource);

/* The kernel accepts changes of nftables only between NFNL_MSG_BATCH_BEGIN and NFNL_MSG_BATCH_END.
 */
void netfilter_add_batch_mark(struct netfilter_request *request, uint16_t type);

/* Add an attribute to the last message. */
void netfilter_add_data(struct netfilter_request *request, uint16_t type, const void *data,
                        size_t length);
void netfilter_add_text(struct netfilter_request *request, uint16_t type, const char *text);
void netfilter_add_number(struct netfilter_request *request, uint16_t type, uint32_t number);

/* The attributes between these two are part of another one. */
size_t netfilter_begin_nested(struct netfilter_request *request, uint16_t type);
void netfilter_end_nested(struct netfilter_request *request, size_t begun);

/* Returns a socket that does not block, or a negative errno. */
int netfilter_open(void);

/* Returns 0, or the negative errno with which the kernel has refused a message. The socket must
 * have no other input. */
int netfilter_call(int socket, const struct netfilter_request *request);

/* Returns the contents of an attribute of a received message, or NULL if it is missing or has less
 * than `least` bytes. */
const void *netfilter_find(const void *message, size_t length, uint16_t type, size_t least,
                           size_t *ret_length);
