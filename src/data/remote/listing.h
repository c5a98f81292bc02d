/* SPDX-License-Identifier: Apache-2.0 */
/* The answer to a LIST: a line "NAME BYTES DATE" for each entry. It is not trusted. */
#pragma once

#include <stddef.h>

#include "data/remote/transfer.h"

/* Returns the objects or, if `prefix` is not NULL, the tags that begin with it. Skips other names,
 * which other programs have put there. "store-answer", "out-of-memory". */
int transfer_listing_parse(const char *text, size_t length, const char *prefix,
                           struct transfer_listing *ret_listing, struct error *error);
