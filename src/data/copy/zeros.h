/* SPDX-License-Identifier: Apache-2.0 */
/* Finds zeros in data. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/* Whether all bytes are zero. */
bool copy_is_zero(const void *data, size_t length);

/* Divides data into units of COPY_ZERO_GRAIN bytes. Returns the length of the first run of units
 * that are either all zero or all not zero; `*ret_zero` is true for the former. */
size_t copy_first_run(const void *data, size_t length, bool *ret_zero);
