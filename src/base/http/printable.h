/* SPDX-License-Identifier: Apache-2.0 */
/* Cleans texts from other programs before they appear in messages. */
#pragma once

#include <stddef.h>

/* Returns a copy that is valid UTF-8 without control characters: '?' replaces each invalid byte. A
 * text longer than `maximum` bytes is truncated and ends in "...". The caller frees it. */
char *printable_copy(const char *data, size_t length, size_t maximum);

/* The same for a percent-encoded text, such as the "grpc-message" of gRPC over HTTP/2 (section
 * "Responses"). A '%' without two hexadecimal digits remains unchanged. */
char *printable_percent_decode(const char *text, size_t maximum);
