/* SPDX-License-Identifier: Apache-2.0 */
/* Help to examine a failed restore, if the variable DEBUG is set. */
#pragma once

#include <signal.h>

/* Logs the output of nvidia-smi, the files /dev/nvidia*, the variables that select GPUs, and the
 * namespaces of the first process. */
void debug_describe(void);

/* Waits for a while, so that a person can examine the container. Returns the signal that ended the
 * wait, or 0. `waited`: blocked signals. */
int debug_pause(const sigset_t *waited);
