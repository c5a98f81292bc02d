/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/basic/error.h"
#include "host/criu/inside/core/calls.h"

/* Adds a system call that a restored process makes just before it runs
 * (host/criu/inside/core/calls.h). "disk-full", "system". */
int criu_images_add_call(int directory, const struct call_record *call, struct error *error);
