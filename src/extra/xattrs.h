/* SPDX-License-Identifier: Apache-2.0 */
/* Extended attributes of a file, including access control lists (xattr(7)), as JSON. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

/* Adds the attributes of a file in `directory` to `entry`, if it has any: "xattrs": {NAME: VALUE},
 * both in hexadecimal digits. Omits labels of security modules, which belong to the machine.
 * Returns the number of bytes of all names and values, or a negative errno; -E2BIG: more than
 * `maximum`. */
int xattrs_read(int directory, const char *file, int maximum, json_t *entry);

/* Returns whether an open file has attributes other than such labels. `process` is a descriptor of
 * /proc/PID. */
bool xattrs_of_descriptor_exist(int process, int fd);

/* Sets the attributes that `entry` has. Returns 0 or a negative errno; -EBADMSG: they are invalid.
 */
int xattrs_apply(int fd, const json_t *entry);
