/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out whether a signal was sent to this process or to its whole group, which the signal does
 * not show. An idle child in the group blocks all signals. The kernel signals the youngest member
 * of a group first, so that child has such a signal by the time this process sees it.
 */
#pragma once

#include <stdbool.h>

/* Returns a socket, or a negative errno. The child ends when that is closed. */
int group_probe_start(void);

/* Returns whether the child has got the signal, which it then discards. False without a child. */
bool group_probe_take_signal(int probe, int number);
