/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The folders in which engines and their compilers keep what they have built from installed
 * sources. Their files don't count for a start (host/reads/rules.h), and the libraries among them
 * are compiled kernels (compiled-kernels.h). A further cache needs only an entry in this module.
 */
#pragma once

#include <stdbool.h>

/* The variables whose value is such a folder. The list ends with NULL. */
extern const char *const compile_cache_variables[];

/* Whether a path without links is such a folder at its usual location, or is below one. */
bool compile_cache_contains(const char *path);
