/* SPDX-License-Identifier: Apache-2.0 */
/* Splits data that arrives in pieces of any size into lines. */
#pragma once

#include <stddef.h>

#include "base/basic/text.h"

struct line_splitter {
    struct buffer line; /* the beginning of an incomplete line */
};

#define LINE_SPLITTER_INIT(max) ((struct line_splitter){.line = BUFFER_INIT(max)})

/* Receives a zero-terminated line without its newline, and may modify it. A negative result stops
 * the splitting. */
typedef int line_function(char *line, size_t length, void *context);

/* Adds data and calls `function` for each line that is now complete, except for empty ones. Returns
 * 0, the negative result of the function, or -EFBIG for a line that is longer than the maximum. */
int line_splitter_feed(struct line_splitter *splitter, const char *data, size_t length,
                       line_function *function, void *context);

/* Whether the data so far ends in the middle of a line. */
int line_splitter_is_within(const struct line_splitter *splitter);

void line_splitter_done(struct line_splitter *splitter);
