/* SPDX-License-Identifier: Apache-2.0 */
/* Other hard links to the file of a restored unix socket. CRIU creates a new file under one name.
 * The other names still refer to the old file, on which no process listens. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/*
 * Links the other names to the new file. Call it after CRIU has restored the processes and before
 * they run. `names` is the list in the manifest (operations/capture/socket-names.h), `root` the
 * open "/" of the processes. A name that is not a socket any more is left alone. Error:
 * "unix-socket-lost".
 */
int socket_links_make(const json_t *names, int root, struct error *error);
