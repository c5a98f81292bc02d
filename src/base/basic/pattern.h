/* SPDX-License-Identifier: Apache-2.0 */
/* Lists of patterns of fnmatch(3). */
#pragma once

#include <fnmatch.h>
#include <stdbool.h>
#include <stddef.h>

/* The list ends with NULL. A wildcard also matches slashes. */
static inline bool pattern_matches_any(const char *name, const char *const *patterns)
{
    while (*patterns && fnmatch(*patterns, name, 0) != 0)
        patterns++;
    return *patterns != NULL;
}
