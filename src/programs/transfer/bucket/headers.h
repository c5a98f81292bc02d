/* SPDX-License-Identifier: Apache-2.0 */
/* The headers of a request, as wire_perform() takes them. */
#pragma once

#include <stddef.h>

enum { HEADERS_MAXIMUM = 12 };

struct headers {
    char *lines[HEADERS_MAXIMUM + 1];
    size_t count;
};

#define HEADERS_INIT ((struct headers){0})

/* `format` gives "name: value", with the name in lower case. */
void headers_add(struct headers *headers, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Orders them by their names, as signatures want it. */
void headers_sort(struct headers *headers);

void headers_done(struct headers *headers);
