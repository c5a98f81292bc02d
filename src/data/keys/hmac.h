/* SPDX-License-Identifier: Apache-2.0 */
/* HMAC-SHA-256 (RFC 2104) of several texts side by side, for which libcrypto has no function. */
#pragma once

#include "data/copy/sha256.h"

/* Sets the digest of each text to the HMAC of its prefix followed by its bytes. `prefixes` has
 * `prefix_bytes` for each text, and may be NULL if that is 0. */
void hmac_of_each(const struct sha256 *key, const void *prefixes, size_t prefix_bytes,
                  struct sha256_text *texts, size_t count);
