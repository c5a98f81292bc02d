/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A watchdog for a checkpoint or restore that is stuck in one system call. The kernel waits for a
 * file server or a disk without a time limit, and runs no signal handler meanwhile. A frozen source
 * would stay frozen for as long. So a leaf process ends this process, and then CRIU, the broker and
 * the supervisor undo the operation, as they do after any SIGKILL.
 */
#pragma once

#include "base/basic/leaf.h"
#include "base/basic/reporter.h"

/* Starts the watchdog. It acts when a system call has waited for `timeout_seconds`, or when a
 * signal for this process can't be delivered, in both cases a few seconds later. It leaves a note
 * with `reporter`, of whose descriptors it has only the standard ones. leaf_done() ends it. Error:
 * "system". */
int watchdog_start(unsigned timeout_seconds, struct reporter *reporter, struct leaf *ret_watchdog,
                   struct error *error);
