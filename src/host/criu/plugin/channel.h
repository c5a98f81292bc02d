/* SPDX-License-Identifier: Apache-2.0 */
/* The plugin's connection to the broker (base/protocol/broker.h). */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "base/protocol/broker.h"

/* Takes the socket that $STASIS_PLUGIN_FD names. Returns 1, 0 when the variable is not set, or a
 * negative errno when it does not name such a socket. */
int channel_open(void);
void channel_close(void);
bool channel_is_open(void);

/*
 * Sends a request and waits for the reply. `pid` (0: none) is sent along as a pidfd. While waiting,
 * `idle` (may be NULL) is called a few times a second; a negative result of it ends the wait.
 * Returns the result in the reply, or a negative errno when there was no reply.
 * `ret_reply->error.message` then says what went wrong.
 */
int channel_request(struct broker_request *request, pid_t pid, int (*idle)(void *), void *context,
                    struct broker_reply *ret_reply);

/* Sends a request whose reply is not awaited. The channel has to be closed after it. */
void channel_send_last(struct broker_request *request);

/* Sets how long to wait for each reply; 0: without limit. */
void channel_set_deadline(unsigned msec);
