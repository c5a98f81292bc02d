/* SPDX-License-Identifier: Apache-2.0 */
/* Explains a failure of CRIU by its log. */
#pragma once

#include "base/basic/error.h"

/*
 * Reads the log `name` in `directory` and completes `error`, which describes a failure of CRIU. The
 * errors of the log are appended to the message. If one of them has a known cause
 * (host/criu/log-lines.def), `error` gets the code of that cause. Other errors than CRIU's are left
 * as they are.
 */
void criu_log_explain(int directory, const char *name, struct error *error);
