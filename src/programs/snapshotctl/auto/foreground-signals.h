/* SPDX-License-Identifier: Apache-2.0 */
/* The signals of a foreground (foreground.h). These functions are only for foreground.c. */
#pragma once

#include "programs/snapshotctl/auto/foreground.h"

/* Blocks them, and opens `signals`. Returns 0 or a negative errno. */
int foreground_catch_signals(struct foreground *foreground);

/* For a new workload, which also gets those that have come before it. */
void foreground_begin_passing(struct foreground *foreground);

/* Reads one from `signals`, and passes it on or defers it. Returns its number, or 0. */
int foreground_receive_signal(struct foreground *foreground);

void foreground_release_signals(struct foreground *foreground);
