/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRIU 4.2 lets a child inherit a private mapping if its parent runs the same program and has a
 * mapping of the same range. If the child's mapping is writable, it keeps the permissions of the
 * parent's: the child can't run its code there, or its data are executable. Nor is it locked
 * (mlock(2)). So such mappings get their permissions and locks by deferred calls
 * (host/criu/inside/core/calls.h). For the files of this folder.
 */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "criu-images.pb-c.h"

/* Adds the calls for one process. Parents have to come before their children. `seen`: an object,
 * empty at first, with what earlier processes had. "disk-full", "system". */
int image_fix_inherited_memory(int directory, uint32_t process, const Criu__Memory *memory,
                               json_t *seen, struct error *error);
