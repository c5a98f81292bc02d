/* SPDX-License-Identifier: Apache-2.0 */
/* Messages about the journal, which the executor sends to an agent that has just started. They
 * arrive in the order of a directory. The backlog sorts them into the order in which the operations
 * ran. */
#pragma once

#include <jansson.h>

struct backlog {
    json_t **messages;
    size_t count;
};

/* Adds a message, and takes a reference to it. */
void backlog_add(struct backlog *backlog, json_t *message);

/* Puts the attempts of each task in order, and all notifications last. */
void backlog_sort(struct backlog *backlog);

void backlog_done(struct backlog *backlog);
