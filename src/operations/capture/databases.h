/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQLite remembers the inode of an open database. Before it writes a rollback journal, it looks
 * whether the path still has that inode, and refuses the write otherwise (SQLITE_READONLY_DBMOVED).
 * So a copy needs the very file of its source.
 */
#pragma once

#include <jansson.h>

/* Returns a new object with the inode number, as a text, for the path of each such database.
 * `uses` is from file_uses_read(), and `root` is the open "/" of the workload. */
json_t *databases_find_open(json_t *uses, int root);
