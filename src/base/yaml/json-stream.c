/* SPDX-License-Identifier: Apache-2.0 */
/* Reads JSON objects that follow each other. A first pass finds the end of each, checks the limits
 * before any value is built, and rewrites what kubectl accepts and jansson does not. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text-decode.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-reader.h"
#include "base/yaml/yaml-scalar.h"

#define BLANKS " \t\r\n"

enum { UNICODE_SEQUENCE = 6 /* "\u0041" */, GROWTH_MAXIMUM = 3 };

struct json_pass {
    struct yaml_reader *reader;
    const char *at, *end;
    char *out;   /* the end of the rewritten text */
    size_t line; /* of `at` */
};

static void pass_bytes(struct json_pass *pass, size_t length)
{
    pass->line += yaml_count_lines(pass->at, length);
    pass->out = mempcpy(pass->out, pass->at, length);
    pass->at += length;
}

/* The code of a sequence "\uXXXX", or -1. */
static int sequence_code(const char *at)
{
    int code = 0;

    if (at[0] != '\\' || at[1] != 'u')
        return -1;
    for (size_t i = 2; i < UNICODE_SEQUENCE; i++) {
        if (text_hex_digit(at[i]) < 0)
            return -1;
        code = code * 16 + text_hex_digit(at[i]);
    }
    return code;
}

static bool is_surrogate(int code, int first)
{
    return code >= first && code < first + 0x400;
}

/* Half of a surrogate pair becomes U+FFFD. */
static void pass_sequence(struct json_pass *pass)
{
    int code = sequence_code(pass->at);

    if (is_surrogate(code, 0xd800) &&
        is_surrogate(sequence_code(pass->at + UNICODE_SEQUENCE), 0xdc00)) {
        pass_bytes(pass, (size_t)2 * UNICODE_SEQUENCE);
    } else if (is_surrogate(code, 0xd800) || is_surrogate(code, 0xdc00)) {
        pass->out = stpcpy(pass->out, UTF8_REPLACEMENT);
        pass->at += UNICODE_SEQUENCE;
    } else {
        pass_bytes(pass, pass->at[1] ? 2 : 1);
    }
}

static int pass_string(struct json_pass *pass)
{
    const char *start = pass->at;

    pass_bytes(pass, 1);
    for (;;) {
        pass_bytes(pass, strcspn(pass->at, "\"\\"));
        if (*pass->at != '\\')
            break;
        pass_sequence(pass);
    }
    if (*pass->at)
        pass_bytes(pass, 1);
    return yaml_reader_check_string(pass->reader, pass->line, start, (size_t)(pass->at - start));
}

static bool is_huge_integer(const char *text, size_t length)
{
    char *end;

    errno = 0;
    (void)strtoll(text, &end, 10);
    return errno == ERANGE && end == text + length;
}

/* A number, "true", "false" or "null". Anything else is copied too, and jansson refuses it. */
static void pass_literal(struct json_pass *pass)
{
    const char *text = pass->at;
    size_t length = 1 + strcspn(text + 1, BLANKS "{}[],:\"");
    bool quoted = pass->reader->dialect == YAML_SETTINGS &&
                  (strspn(text, "0123456789+-.eE") == length ||
                   (length == 4 && text_starts_with(text, "true")) ||
                   (length == 5 && text_starts_with(text, "false")));

    if (quoted)
        *pass->out++ = '"';
    pass_bytes(pass, length);
    if (quoted)
        *pass->out++ = '"';
    else if (is_huge_integer(text, length))
        pass->out = stpcpy(pass->out, ".0");
}

static int pass_value(struct json_pass *pass)
{
    size_t depth = 0;
    int r = 0;

    do {
        char next = *pass->at;

        if (next == '}' || next == ']') {
            depth -= depth > 0;
            pass_bytes(pass, 1);
        } else if (next && strchr(BLANKS ",:", next)) {
            pass_bytes(pass, 1);
        } else if (next == '{' || next == '[') {
            r = yaml_reader_count(pass->reader, pass->line, 1, ++depth);
            pass_bytes(pass, 1);
        } else if ((r = yaml_reader_count(pass->reader, pass->line, 1, depth)) == 0) {
            if (next == '"')
                r = pass_string(pass);
            else
                pass_literal(pass);
        }
    } while (r == 0 && depth > 0 && pass->at < pass->end);
    return r;
}

/* Files that were joined may each begin with a byte order mark. */
static void skip_between_values(struct json_pass *pass)
{
    for (;;) {
        pass_bytes(pass, strspn(pass->at, BLANKS));
        if (!text_starts_with(pass->at, UTF8_BYTE_ORDER_MARK))
            return;
        pass->at += strlen(UTF8_BYTE_ORDER_MARK);
    }
}

static void simplify_numbers(json_t *value)
{
    json_int_t whole;
    const char *key;
    json_t *member;
    size_t i;

    json_array_foreach(value, i, member)
    {
        if (yaml_real_is_whole(member, &whole))
            (void)json_array_set_new(value, i, json_integer(whole));
        else
            simplify_numbers(member);
    }
    json_object_foreach(value, key, member)
    {
        if (yaml_real_is_whole(member, &whole))
            (void)json_object_set_new(value, key, json_integer(whole));
        else
            simplify_numbers(member);
    }
}

/* `line` is that in which `text` begins. */
static int refuse_json_text(const struct yaml_reader *reader, size_t line, const char *text,
                            json_error_t *problem)
{
    char *quote = strstr(problem->text, " near '");

    line += problem->line > 0 ? (size_t)problem->line - 1 : 0;
    if (json_error_code(problem) == json_error_duplicate_key) {
        /* The position is behind the key. Each quote inside the key follows a backslash. */
        const char *end = text + problem->position - 1, *key = end;

        while (key - 1 > text && (key[-1] != '"' || key[-2] == '\\'))
            key--;
        return yaml_reader_refuse_key(reader, line, key, (size_t)(end - key));
    }
    /* The rest of the message quotes the file, which may contain credentials. */
    if (quote)
        *quote = 0;
    return yaml_reader_refuse(reader, line, problem->text);
}

static int read_json_value(struct json_pass *pass, char *rewritten)
{
    struct yaml_reader *reader = pass->reader;
    const size_t flags = JSON_DECODE_ANY | (yaml_reader_has_manifest(reader) ? JSON_ALLOW_NUL : 0) |
                         (reader->strict ? JSON_REJECT_DUPLICATES : 0);
    const size_t line = pass->line;
    json_auto_t *value = NULL;
    json_error_t problem;
    int r;

    pass->out = rewritten;
    r = pass_value(pass);
    if (r < 0)
        return r;
    value = json_loadb(rewritten, (size_t)(pass->out - rewritten), flags, &problem);
    if (!value)
        return refuse_json_text(reader, line, rewritten, &problem);
    if (json_is_null(value))
        return 0;
    if (!json_is_object(value))
        return yaml_reader_refuse(reader, line, "a JSON object is followed by something else");
    if (reader->dialect == YAML_LIKE_KUBECTL)
        simplify_numbers(value);
    (void)json_array_append(reader->documents, value);
    return 0;
}

int json_stream_read(struct yaml_reader *reader, const char *text, size_t length)
{
    CLEANUP(free_ptr) char *rewritten = allocate(length * GROWTH_MAXIMUM + 1);
    struct json_pass pass = {.reader = reader, .at = text, .end = text + length, .out = rewritten};
    int r = 0;

    for (skip_between_values(&pass); r == 0 && pass.at < pass.end; skip_between_values(&pass))
        r = read_json_value(&pass, rewritten);
    return r;
}
