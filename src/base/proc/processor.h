/* SPDX-License-Identifier: Apache-2.0 */
/* The features by which libraries choose their code when a program starts. A program that is
 * restored on a processor without them continues with that code, and gets SIGILL. */
#pragma once

/* Returns the names of these features, separated by blanks, from the text of /proc/cpuinfo. The
 * caller frees it. Empty for processors whose features are unknown. */
char *processor_parse_features(const char *information);

/* Returns the words of `needed` that `present` lacks, separated by ", ". The caller frees it. NULL
 * if there are none. */
char *processor_find_missing(const char *needed, const char *present);
