/* SPDX-License-Identifier: Apache-2.0 */
/* What the name of an open file says about it. The record of a start has a table of its own
 * (host/state/exemptions.h). */
#pragma once

#include <stdbool.h>

/* Whether it is a log or other output, given that a program writes to it. Databases append to files
 * as well, for example redis to "appendonly.aof". */
bool file_may_be_log(const char *path);
