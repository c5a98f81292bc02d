/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of base/yaml/yaml-tree.h: one parses YAML, and one JSON. Both take UTF-8. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/yaml/yaml-tree.h"

/* The state of one file. */
struct yaml_reader {
    enum yaml_dialect dialect;
    bool strict;       /* see yaml_parse_strict() */
    bool replaced;     /* U+FFFD stands for bytes that were not UTF-8 */
    size_t line;       /* the number of lines before the text that is being parsed */
    size_t values;     /* counted so far */
    json_t *documents; /* the result */
    struct error *error;
};

/* Sets "yaml-syntax" and returns -EINVAL. `line` counts from 0, in the text that is being
 * parsed. */
int yaml_reader_refuse(const struct yaml_reader *reader, size_t line, const char *what);

/* The same for a key that its mapping has already. */
int yaml_reader_refuse_key(const struct yaml_reader *reader, size_t line, const char *key,
                           size_t length);

/* Counts values that are inside `depth` collections. -E2BIG and "yaml-syntax": a limit is
 * exceeded. */
int yaml_reader_count(struct yaml_reader *reader, size_t line, size_t values, size_t depth);

/* Refuses a string that the dialect does not allow. */
int yaml_reader_check_string(const struct yaml_reader *reader, size_t line, const char *text,
                             size_t length);

/* Whether the text is a manifest, and not the configuration of one of our programs. */
bool yaml_reader_has_manifest(const struct yaml_reader *reader);

size_t yaml_count_lines(const char *text, size_t length);

/* Append the documents of a text, which a zero byte follows, to the result. */
int yaml_document_read(struct yaml_reader *reader, const char *text, size_t length);
int json_stream_read(struct yaml_reader *reader, const char *text, size_t length);
