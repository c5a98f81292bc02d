/* SPDX-License-Identifier: Apache-2.0 */
/* What a tree of processes uses, to tell a program that loads from one that waits. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* The sums fall if a process ends whose parent does not wait for it. */
struct tree_usage {
    uint64_t processor_msec;
    uint64_t bytes;  /* that were read or written. recv(2) and send(2) don't count */
    uint64_t memory; /* resident bytes */
};

/* Returns what a process and its descendants have used so far. What can't be read counts as 0. */
struct tree_usage tree_usage_read(pid_t root);

/* Returns by how much each member differs, in either direction. */
struct tree_usage tree_usage_difference(struct tree_usage a, struct tree_usage b);

/* Whether one of their threads runs at this moment, or waits for a processor or a disk. */
bool tree_has_working_thread(pid_t root);
