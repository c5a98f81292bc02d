/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/basic/error.h"

/* Lets the CRIU at `path`, with the library at `inside` preloaded, save and restore a small process
 * (a pipe, a listening TCP socket), and returns CRIU's version. Each hook of the library is due in
 * this. Leaves nothing behind. Errors: those of host/criu/session.h, "system". */
int criu_trial(const char *path, const char *inside, unsigned *ret_version, struct error *error);
