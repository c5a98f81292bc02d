/* SPDX-License-Identifier: Apache-2.0 */
/*
 * People copy models to /dev/shm so that they load faster. A workload would not find them in a
 * /dev/shm of its own, so the flag leaves it that of the machine then.
 *
 * Showing only these entries would not do, because start scripts replace them. A mount can't be
 * removed or renamed, and `cp -r` refuses a symbolic link in the place of a folder.
 */
#pragma once

#include <stdbool.h>

#include "host/workload/start.h"

/* Returns whether the machine's /dev/shm has a folder, a link, a file with the ending of a model or
 * its settings, or a file that an argument or a variable names. Other files are usually the shared
 * memory of other programs. */
bool machine_shm_may_have_model(const struct workload_request *request);
