/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles unix sockets whose file was renamed or linked after bind(2). CRIU saves the name that the
 * kernel reports, which is the original one. It would bind the restored socket to that name, where
 * clients don't look. So this changes the name in CRIU's image to the one that clients use.
 */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"
#include "base/proc/tree.h"

/*
 * Updates the names of the sockets of a frozen tree that CRIU has saved. `images` is the open
 * directory with CRIU's images, which are changed in place; `root` is the open "/" of the
 * processes. `names` is the manifest's list of names that no other process may use, or NULL. It
 * gains {"unix": NAME} for each new name, and {"unix": NAME, "also": [...]} for a socket with
 * several names, which host/state/socket-links.h restores. Errors: "socket-image",
 * "unix-socket-lost", "disk-full".
 */
int socket_names_update(const struct process_tree *tree, int images, int root, json_t *names,
                        struct error *error);
