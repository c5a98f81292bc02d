/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of nftables by which CRIU blocks the connections of a workload. While it exists, their
 * other ends wait, and a restore can continue them. Without it, they learn at the next packet that
 * the workload is gone.
 */
#pragma once

/* Names of all such tables begin so, in the family "inet". */
#define FIREWALL_PREFIX "CRIU-"

/* Removes a table from this network namespace, if it is there. Others than CRIU's are never
 * removed. */
void firewall_unblock(const char *table);
