/* SPDX-License-Identifier: Apache-2.0 */
/* Extended attributes of a file, including access control lists (xattr(7)), as JSON. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

/* Returns whether an open file has attributes other than labels of security modules, which belong
 * to the machine. `process` is a descriptor of /proc/PID. */
bool xattrs_of_descriptor_exist(int process, int fd);

/* Sets the attributes that `entry` has: "xattrs": {NAME: VALUE}, both in hexadecimal digits.
 * Returns 0 or a negative errno; -EBADMSG: they are invalid. */
int xattrs_apply(int fd, const json_t *entry);
