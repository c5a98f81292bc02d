/* SPDX-License-Identifier: Apache-2.0 */
/* The connections that a source has opened to other services. Each copy would find them broken. */
#pragma once

#include "operations/capture/source.h"

/* With `request->refuses_services`, refuses a source that has one, unless it is idle and leads to
 * the model hub, or the profile says that the program reconnects. `source` has been read.
 * "auto-connected", and the errors of socket_table_read(). */
int capture_check_services(const struct capture_request *request,
                           const struct capture_source *source, struct error *error);

/* The same before the first attempt, when no source has been read. */
int capture_find_services(const struct capture_request *request, struct error *error);
