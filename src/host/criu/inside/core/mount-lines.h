/* SPDX-License-Identifier: Apache-2.0 */
/* Shortens lines of /proc/<pid>/mountinfo so that CRIU can read them. CRIU has a buffer of 4096
 * bytes for a line and fails at a longer one, even if the mount has nothing to do with the
 * processes that it saves. The layers of one container are enough for that. */
#pragma once

#include <stddef.h>

/* Shortens every line that is too long, in place, and returns the new length of the text. What CRIU
 * looks up of a mount stays: id, parent, device, type and flags. The options, the source, the root
 * and the mount point are shortened or replaced, in this order, until the line fits. CRIU always
 * works in the mount namespace that it saves and never mounts any of these again, so it does not
 * miss them. */
size_t mount_lines_shorten(char *text, size_t length);

/* Returns a descriptor of a shortened copy of an open mount table, or -1 on failure. Closes
 * `fd`. */
int mount_lines_reopen(int fd);
