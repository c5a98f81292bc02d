/* SPDX-License-Identifier: Apache-2.0 */
/* A channel between two processes of the agent: JSON objects, one on each line, on a socket. It
 * never blocks. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "base/loop/loop.h"

#define CHANNEL_MAXIMUM ((size_t)16 << 20) /* of a line, and of unsent data */

struct channel;

/* The message is borrowed. */
typedef void channel_message_function(json_t *message, void *context);

/* The other process has closed the channel or sent an invalid message ("agent-channel"). Called
 * once; no message follows. */
typedef void channel_end_function(const struct error *error, void *context);

/* Owns the descriptor from now on, even if it fails. */
int channel_new(struct loop *loop, int fd, channel_message_function *message,
                channel_end_function *end, void *context, struct channel **ret,
                struct error *error);

/* Gives up the reference to `message`. If the other process does not read, the channel ends. */
void channel_send(struct channel *channel, json_t *message);

/* NULL is accepted. Must not be called by the functions above. */
void channel_free(struct channel *channel);
