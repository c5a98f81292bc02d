/* SPDX-License-Identifier: Apache-2.0 */
/* The exit status of an error. */
#pragma once

#include "base/basic/error.h"
#include "programs/snapshotctl/invocation.h"

/* STATUS_USAGE, _REFUSED, _DAMAGED or _UNABLE if the code of the error has one. Otherwise
 * STATUS_REFUSED if `result` is -EOPNOTSUPP, which preflight and compatibility checks return, or
 * else STATUS_FAILED. */
int exit_status_of(const struct error *error, int result);
