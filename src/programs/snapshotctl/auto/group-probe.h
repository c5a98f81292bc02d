/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out whether a signal was sent to this process or to its whole group, which the signal does
 * not show. An idle child in the group blocks all signals. The kernel signals the youngest member
 * of a group first, so that child has such a signal by the time this process sees it.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

struct group_probe {
    pid_t pid;
    int socket; /* negative: there is no child */
};

/* The child also ends with this process. */
struct group_probe group_probe_start(void);

/* Returns whether the child has got the signal, which it then discards. False without a child. */
bool group_probe_take_signal(const struct group_probe *probe, int number);

/* Ends the child and reaps it. A caller that reaps no orphans would otherwise collect them. */
void group_probe_stop(struct group_probe *probe);
