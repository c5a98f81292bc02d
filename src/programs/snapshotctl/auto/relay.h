/* SPDX-License-Identifier: Apache-2.0 */
/* Copies one stream of a workload from a pipe to a standard descriptor of this process. A reader
 * that is slow makes the workload wait, but not this process. */
#pragma once

#include <poll.h>
#include <stdbool.h>

#include "base/basic/text.h"

struct relay {
    int from; /* the reading end of the pipe, or -1 */
    int to;
    struct buffer pending;
};

struct relay relay_new(int to);

/* Creates the pipe. Returns its writing end, or a negative errno. */
int relay_open(struct relay *relay);

/* Adds a line of our own to the stream. */
void relay_print(struct relay *relay, const char *line);

/* What relay_step() waits for. */
struct pollfd relay_wait(const struct relay *relay);
void relay_step(struct relay *relay);

/* Whether all that was written so far has been passed on. */
bool relay_is_empty(const struct relay *relay);

void relay_done(struct relay *relay);
