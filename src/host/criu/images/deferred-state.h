/* SPDX-License-Identifier: Apache-2.0 */
/* Moves state out of the images that restored threads get last
 * (host/criu/inside/confine/deferred-state.h says why). */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

/*
 * Removes the state from the images in `directory` and writes it to a file beside them. It also
 * corrects timers of threads and permissions of inherited memory. 32-bit programs are left as they
 * are, or refused with "program-32-bit" if `strict`. `ret_reserves`: whether a process has more
 * private memory than CRIU can map beside its addresses (host/criu/images/reserve.h).
 * "criu-images", "disk-full", "system".
 */
int criu_images_defer_state(int directory, bool strict, bool *ret_reserves, struct error *error);
