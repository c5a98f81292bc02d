/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel counts descriptors in sockets for the user that has sent them. A process without
 * rights can't send any if its user has more of them than the process may have open (ETOOMANYREFS).
 * A vault has one for each piece of memory, and a process that gets it keeps them as long as it
 * lives. So the workload's user and root would soon have too many, and CRIU could not save the
 * processes. That is why a vault is sent once more, for a user that has no processes.
 */
#pragma once

/* Replaces a vault by a copy. Without the rights for that it stays as it is. */
void vault_resend(int *vault);
