/* SPDX-License-Identifier: Apache-2.0 */
/* Corrects POSIX timers that belong to single threads. CRIU 4.2 creates all timers of a process in
 * its first thread. For the files of this folder. */
#pragma once

#include <stdbool.h>

#include "criu-images.pb-c.h"

/* Changes the timers in the decoded core image of a process. Returns whether it has changed any.
 * `directory` has the other images. */
bool image_fix_posix_timers(int directory, const Criu__ProcessEntry *process, Criu__Core *core);
