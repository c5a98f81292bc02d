/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The log of long-running programs: lines on standard error. Each line is one write(2), so that
 * lines of several processes do not mix. Depends on the C library only, because static programs use
 * it. Libraries return errors, and log only details that are too long for one.
 */
#pragma once

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARNING, LOG_LEVEL_INFO, LOG_LEVEL_DEBUG };

enum log_form {
    LOG_PLAIN, /* "PROGRAM: message (name=value …)" */
    LOG_JSON,  /* {"time": …, "level": …, "msg": …, fields…} */
};

/* `program` is the prefix of plain lines; NULL: no prefix. The string has to stay valid. The
 * default is plain lines without a prefix. */
void log_configure(enum log_form form, const char *program);

/* Drops messages below a level: "error", "warn", "info", "debug" or "trace". NULL and any other
 * name select "info", which is the default. */
void log_set_level(const char *name);

/* A named value for programs that search the log. Created by the macros below. */
struct log_field {
    const char *name;
    const char *text; /* NULL: the field is omitted */
    const char *json; /* a JSON value on one line, written unchanged; NULL: the field is omitted */
    long long number;
    enum { LOG_FIELD_END, LOG_FIELD_TEXT, LOG_FIELD_JSON, LOG_FIELD_NUMBER } kind;
};

#define LOG_TEXT(field, value)                                   \
    {                                                            \
        .name = (field), .text = (value), .kind = LOG_FIELD_TEXT \
    }
#define LOG_VALUE(field, value)                                  \
    {                                                            \
        .name = (field), .json = (value), .kind = LOG_FIELD_JSON \
    }
#define LOG_NUMBER(field, value)                                     \
    {                                                                \
        .name = (field), .number = (value), .kind = LOG_FIELD_NUMBER \
    }

/* log_fields(level, LOG_FIELDS(LOG_TEXT("code", code), …), "message %d", …) */
#define LOG_FIELDS(...) ((const struct log_field[]){__VA_ARGS__, {.kind = LOG_FIELD_END}})

/* Writes one line with fields; `fields` may be NULL. In JSON, malformed UTF-8 becomes U+FFFD. */
void log_fields(enum log_level level, const struct log_field *fields, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

void log_warning(const char *format, ...) __attribute__((format(printf, 1, 2)));
void log_info(const char *format, ...) __attribute__((format(printf, 1, 2)));
