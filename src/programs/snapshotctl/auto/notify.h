/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notifies systemd of the start (sd_notify(3)), for units with Type=notify. All messages come from
 * the first process of snapshotctl, because systemd by default accepts only those of a unit's main
 * process. Without $NOTIFY_SOCKET, these functions do nothing.
 */
#pragma once

#include "programs/snapshotctl/auto/work.h"

/* Takes $NOTIFY_SOCKET out of the environment: the program would report that it is ready while its
 * port is closed, and a copy would not report it again. A unit with a watchdog needs the program's
 * messages, so the variable stays there. */
void notify_begin(void);

/* Shows the first line of `text` in `systemctl status`. */
void notify_status(const char *text);

/* Reports that the program is ready, once. */
void notify_ready(void);

/* For the workload of `work`, whose port is open: waits for its answer unless notify_ready() was
 * called, and calls that. `failure`: why the workload was not saved. */
void notify_when_ready(struct foreground *foreground, const struct auto_work *work,
                       const struct error *failure);

/* Call it before the program takes the place of this process. If an answer has to be awaited, it
 * returns in a child. The caller then only passes signals on, and ends like that child. */
void notify_for_plain_program(const struct auto_request *request);
