/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `snapshotctl run --auto`: restores a valid snapshot of a command, or starts it cold and saves it
 * before it has clients. Only what would keep the plain command from starting is an error.
 */
#pragma once

#include "programs/snapshotctl/auto/request.h"

/* `obstacle`: why the command can't be saved, if that is known already; it may be empty. Returns
 * the exit status of the workload, or 0 with --detach. May also replace this process by the
 * command, or end it by a signal. */
int auto_run(const struct auto_request *request, const struct error *obstacle, struct error *error);
