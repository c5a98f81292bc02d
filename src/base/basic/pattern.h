/* SPDX-License-Identifier: Apache-2.0 */
/* Lists of patterns of fnmatch(3). */
#pragma once

#include <fnmatch.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>

/* Whether `name` has the text that precedes the next wildcard of a pattern, after a leading '*'.
 * fnmatch(3) takes many times as long to find that it has not. */
static inline bool pattern_may_match(const char *name, const char *pattern)
{
    const bool is_anchored = *pattern != '*';
    const char *text = pattern + !is_anchored;
    const size_t length = strcspn(text, "*?[\\");

    return is_anchored ? strncmp(name, text, length) == 0
                       : memmem(name, strlen(name), text, length) != NULL;
}

/* A wildcard also matches slashes. */
static inline bool pattern_matches(const char *name, const char *pattern)
{
    return pattern_may_match(name, pattern) && fnmatch(pattern, name, 0) == 0;
}

/* The list ends with NULL. */
static inline bool pattern_matches_any(const char *name, const char *const *patterns)
{
    while (*patterns && !pattern_matches(name, *patterns))
        patterns++;
    return *patterns != NULL;
}
