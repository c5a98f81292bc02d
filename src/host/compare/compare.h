/* SPDX-License-Identifier: Apache-2.0 */
/* The one comparer of a table (table.h) with the files that are there now. */
#pragma once

#include "base/proc/open-as.h"
#include "host/compare/table.h"

/* Sets the results of all rows. Errors: "interrupted", and those of file_digests_read(). */
int file_table_compare(struct file_table *table, struct error *error);

/* The same in several threads, and without rows that have EXPECT_IDENTITY. The caller must be a
 * leaf, and keeps only the rights of `opener`. Error: "system". */
int file_table_compare_as(struct file_table *table, const struct file_opener *opener,
                          struct error *error);

/* The rest returns new values for what a row has `saved`. */

/* The member "stamp" for an open file, or NULL if its times don't show changes. */
json_t *file_describe_stamp(int fd, const char *real);

json_t *file_describe_rights(mode_t mode, uid_t owner, gid_t group);

/* The members "log" and "created", for a descriptor with O_PATH. */
json_t *file_describe_log(int handle);
json_t *file_describe_creation(int handle);
