/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The process that talks to the network has no rights (isolation.h). What needs those of the user
 * is done by a second one, the monitor, as in OpenSSH: it reads the files of credentials, and runs
 * the programs that give some. It does not trust the first, which names settings and never a path
 * or a command.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"
#include "base/basic/text.h"
#include "programs/transfer/wire.h"

/* Runs in a child of the monitor. Returns 0 and fills the empty `answer`, or an error. */
typedef int monitor_service(const char *argument, struct buffer *answer, struct error *error);

#define MONITOR_ANSWER_INIT BUFFER_INIT(8 << 20)

/* Both sides have the same list of services, which ends with NULL. */
void monitor_connect(int socket, monitor_service *const *services);

/* Serves until the other side closes the socket. */
void monitor_run(int socket, monitor_service *const *services);

/* Lets the monitor run a service; before monitor_connect(), runs it here. `answer` is
 * MONITOR_ANSWER_INIT. -ECANCELED if `wire`, which may be NULL, is cancelled meanwhile. */
int monitor_ask(const struct wire *wire, monitor_service *service, const char *argument,
                struct buffer *answer, struct error *error);

/* For a service that takes long: whether its answer is still wanted. */
bool monitor_is_awaited(void);
