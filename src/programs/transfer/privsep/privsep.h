/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Privilege separation. The process that talks to the network has no rights and can open no file
 * (isolation.h). A second one, the monitor, reads the files of credentials, runs the programs that
 * give some, and resolves names. It does not trust the first, which names settings and never a path
 * or a command.
 *
 * The monitor answers only for the store of the operation. For S3 and ECR, it gives the token files
 * of AWS_*, the selected profile and those of its source_profile, but no profile's credentials if
 * AWS_ACCESS_KEY_ID is set. For Azure and ACR, it gives the token in AZURE_FEDERATED_TOKEN_FILE.
 * For a registry, it gives the logins for the store's repository, there and at its mirrors.
 *
 * It runs helpers as the user. It resolves names and finds the certificate authorities in children,
 * which run as nobody if it is root. They need the machine's files and NSS modules, so they have
 * neither an empty root nor a filter.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "base/basic/text.h"

/* Runs in a child of the monitor. Returns 0 and fills the empty `answer`, or an error. */
typedef int privsep_service(const char *argument, struct buffer *answer, struct error *error);

/* Runs in that child first. Returns 0 if the service may run, or an error. */
typedef int privsep_guard(privsep_service *service, const char *argument, struct error *error);

#define PRIVSEP_ANSWER_INIT BUFFER_INIT(8 << 20)

/* Both sides have the same list of services, which ends with NULL. */
void privsep_connect(int socket, privsep_service *const *services);

/* Serves until the other side closes the socket, or sends something malformed. */
void privsep_run(int socket, privsep_service *const *services, privsep_guard *guard);

/* Lets the monitor run a service; before privsep_connect(), runs it here. `answer` is
 * PRIVSEP_ANSWER_INIT. -ECANCELED if `cancelled`, which may be NULL, is set meanwhile. */
int privsep_ask(const atomic_bool *cancelled, privsep_service *service, const char *argument,
                struct buffer *answer, struct error *error);

/* For a service that takes long: whether its answer is still wanted. */
bool privsep_is_awaited(void);
