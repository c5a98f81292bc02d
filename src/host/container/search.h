/* SPDX-License-Identifier: Apache-2.0 */
/* Steps of the search for a container. Private to src/host/container. */
#pragma once

#include "base/basic/error.h"
#include "base/basic/text.h"
#include "host/container/runtime.h"

/* Moves a container; `from` is empty afterwards. */
void container_move(struct container *to, struct container *from);

/* List of what has been searched, for the error that reports a missing container: "A, B". */
#define SEARCHED_INIT BUFFER_INIT((size_t)16 << 10)

/* Adds a socket or directory that has been searched. */
void searched_add(struct buffer *searched, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Sets the error "container-missing" with the list of what was searched. Returns -ENOENT. */
int container_missing_error(const struct buffer *searched, const char *text, struct error *error);

/* Like container_find_by_state(); also adds to `searched` where it searched. */
int state_find(const char *text, const char *state_directory, struct container *ret,
               struct buffer *searched, struct error *error);

/* Returns the sockets of container runtimes that exist here, terminated by NULL. The caller frees
 * them with free_sockets(). */
char **runtime_sockets(void);
void free_sockets(char ***sockets);

/* Chooses a container from a list; runtime_find() describes `text`. `where` is for the message.
 * Errors: "container-missing", "container-ambiguous", "container-not-running". */
int container_choose(const struct container_list *list, const char *text, const char *where,
                     size_t *ret_index, struct error *error);
