/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the names in a folder, for a row with EXPECT_FOLDER (table.h). */
#pragma once

#include "host/compare/table.h"

/* `handle`: the folder, with O_PATH. `exempt`: as in the table. */
void folder_compare_names(struct file_row *row, int handle, const json_t *exempt);

bool folder_is_empty(int handle);

/* Sockets, pipes and devices come and go with the programs that serve them. */
static inline bool folder_name_is_stored(mode_t mode)
{
    return S_ISREG(mode) || S_ISDIR(mode) || S_ISLNK(mode);
}

/* Whether a path, or a folder above it, matches one of the patterns, from json_build_name(). */
bool path_matches_patterns(const char *path, const json_t *patterns);
