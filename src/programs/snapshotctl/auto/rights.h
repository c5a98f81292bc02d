/* SPDX-License-Identifier: Apache-2.0 */
/* What keeps this process from snapshots, and which options of its systemd unit cause that. */
#pragma once

#include "base/basic/error.h"

/* Whether this process can start a workload at all. "not-root" */
int rights_check_root(struct error *error);

/* Finds the restrictions under which a save would hang, be killed, or be of no use.
 * "seccomp", "capability-missing", "not-root", "source-no-probe" */
int rights_check_restrictions(bool has_port, struct error *error);

/* If options of this process's unit can be the cause of `reason`, puts their names into it and
 * returns true. */
bool rights_name_unit_options(struct error *reason);

/* Whether this process may not send to 127.0.0.1, as with IPAddressDeny=. */
bool rights_forbid_loopback(void);
