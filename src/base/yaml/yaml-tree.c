/* SPDX-License-Identifier: Apache-2.0 */
#include "base/yaml/yaml-tree.h"

#include <errno.h>
#include <stdbool.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text-decode.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-reader.h"

static const char *line_after(const char *line, const char *end)
{
    const char *newline = memchr(line, '\n', (size_t)(end - line));

    return newline ? newline + 1 : end;
}

/* Files that were joined may each begin with a byte order mark. */
static const char *skip_mark(const char *line)
{
    return line + (text_starts_with(line, UTF8_BYTE_ORDER_MARK) ? strlen(UTF8_BYTE_ORDER_MARK) : 0);
}

static bool begins_document(const char *line)
{
    line = skip_mark(line);
    return text_starts_with(line, "---") && strchr(" \t\r\n#", line[3]);
}

/* Whether nothing but a comment follows in the line. */
static bool is_rest_empty(const char *at)
{
    return strchr("#\r\n", at[strspn(at, " \t")]) != NULL;
}

const char *yaml_document_end(const char *start, const char *end)
{
    const char *line = start;
    bool directives = false;

    /* Directives belong to the document that the next "---" begins. */
    for (; line < end && (*skip_mark(line) == '%' || is_rest_empty(skip_mark(line)));
         line = line_after(line, end))
        directives = directives || *skip_mark(line) == '%';
    if (directives || line == start)
        line = line_after(line, end);
    while (line < end && !begins_document(line))
        line = line_after(line, end);
    return line;
}

/* Returns where the directives of the next document begin, or `end`. kubectl ignores them. */
static const char *trailing_directives(const char *start, const char *end)
{
    const char *first = NULL;

    for (const char *line = start; line < end; line = line_after(line, end)) {
        if (text_starts_with(line, "%YAML ") || text_starts_with(line, "%TAG "))
            first = first ? first : line;
        else if (!is_rest_empty(line))
            first = NULL;
    }
    return first ? first : end;
}

static int read_one_piece(struct yaml_reader *reader, const char *start, const char *end)
{
    CLEANUP(free_ptr) char *piece = allocate((size_t)(end - start) + 2);
    char *to = piece;
    int r;

    start = skip_mark(start);
    /* libyaml knows neither "---#", nor a byte order mark in the next line. */
    if (begins_document(start) && is_rest_empty(start + 3)) {
        start += strcspn(start, "\r\n");
        to = mempcpy(to, start, strspn(start, "\r"));
        start += to - piece;
        if (*start == '\n')
            *to++ = *start++;
        if (start < end)
            start = skip_mark(start);
    }
    to = mempcpy(to, start, (size_t)(end - start));
    /* kubectl ends the last line, which matters in a block scalar. */
    if (reader->dialect == YAML_LIKE_KUBECTL && to > piece && to[-1] != '\n')
        *to++ = '\n';
    /* Even an empty document counts, because it takes time. */
    r = yaml_reader_count(reader, 0, 1, 0);
    if (r == 0 && piece[strspn(piece, " \t\r\n")])
        r = yaml_document_read(reader, piece, (size_t)(to - piece));
    return r;
}

/* Like kubectl, this cuts the text into documents before it parses them. */
static int read_all_pieces(struct yaml_reader *reader, const char *start, const char *end)
{
    int r = 0;

    while (r == 0 && start < end) {
        const char *next = yaml_document_end(start, end);

        r = read_one_piece(reader, start, next < end ? trailing_directives(start, next) : end);
        reader->line += yaml_count_lines(start, (size_t)(next - start));
        start = next;
    }
    return r;
}

/* JSON has sequences that YAML lacks, and objects without a separator. So a text that begins with a
 * brace is first parsed as JSON. If both fail, the error is that of the one that it resembles. */
static int read_json_or_yaml(struct yaml_reader *reader, const char *text, size_t length)
{
    const char *first = text + strspn(text, " \t\r\n");
    struct yaml_reader json = *reader, yaml = *reader;
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    bool like_json;
    int r;

    if (*first != '{')
        return read_all_pieces(reader, text, text + length);
    json.error = &problem;
    r = json_stream_read(&json, text, length);
    if (r == 0)
        return 0;
    like_json = first[1 + strspn(first + 1, " \t\r\n")] == '"' &&
                yaml_document_end(first, text + length) == text + length;
    (void)json_array_clear(reader->documents);
    if (!like_json)
        return read_all_pieces(reader, text, text + length);
    yaml.error = NULL;
    if (r != -E2BIG && read_all_pieces(&yaml, text, text + length) == 0)
        return 0;
    (void)error_set(reader->error, "yaml-syntax", 0, "%s", problem.message);
    return r;
}

static int read_documents(struct yaml_reader reader, const char *data, size_t size, json_t **ret)
{
    json_auto_t *documents = reader.documents = json_array();
    size_t length;
    CLEANUP(free_ptr) char *text = text_decode(data, size, &length, &reader.replaced);
    int r;

    if (strlen(text) < length)
        return yaml_reader_refuse(&reader, yaml_count_lines(text, strlen(text)),
                                  "there is a zero byte. The file must be UTF-8, or UTF-16 with a "
                                  "byte order mark");
    r = read_json_or_yaml(&reader, text, length);
    if (r == 0)
        *ret = STEAL_PTR(documents);
    return r;
}

int yaml_parse_manifest(const char *data, size_t size, enum yaml_dialect dialect, json_t **ret,
                        struct error *error)
{
    return read_documents((struct yaml_reader){.dialect = dialect, .error = error}, data, size,
                          ret);
}

int yaml_parse_strict(const char *data, size_t size, enum yaml_dialect dialect, json_t **ret,
                      struct error *error)
{
    return read_documents((struct yaml_reader){.dialect = dialect, .strict = true, .error = error},
                          data, size, ret);
}
