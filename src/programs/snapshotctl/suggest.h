/* SPDX-License-Identifier: Apache-2.0 */
/* Suggestions for mistyped names ("did you mean ...?"). */
#pragma once

#include <stddef.h>

/* The number of insertions, deletions, replacements and swaps of neighbouring letters that turn one
 * text into the other. */
size_t edit_distance(const char *a, size_t a_length, const char *b, size_t b_length);

/* Finds the candidate that is most similar to `typed`. Set `typed`, then offer each candidate. */
struct suggestion {
    const char *typed;
    const char *best; /* borrowed; NULL: no candidate is similar enough */
    size_t best_length;
    size_t best_distance;
};

void suggestion_offer(struct suggestion *suggestion, const char *candidate, size_t length);

/* The most similar of the choices "a|b|c"; the caller frees it. NULL: none is similar enough. */
char *suggest_choice(const char *typed, const char *choices);
