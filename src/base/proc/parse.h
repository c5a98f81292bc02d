/* SPDX-License-Identifier: Apache-2.0 */
/* Parsers for the formats that files in /proc have in common: lines, fields, "Key: value" and octal
 * escapes. They modify a zero-terminated text of the caller in place, and accept any contents. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* The maximum size of files in /proc whose length a process can influence. */
#define PROC_TEXT_MAX ((size_t)256 << 20)

/* Returns the next line without its newline and advances `*cursor`. NULL at the end of the text. */
char *parse_line(char **cursor);

/* Returns the number of lines, at least 1. */
size_t parse_count_lines(const char *text);

/* Returns the next field and advances `*cursor`. Blanks and tabs separate fields. NULL at the
 * end. */
char *parse_field(char **cursor);

/* Converts a whole string to a number in base 8, 10 or 16. Signs, blanks and prefixes are not
 * allowed. Returns 0, -EINVAL or -ERANGE. */
int parse_number(const char *text, unsigned base, uint64_t *ret_value);

/* The same for a process id; 0 is valid. */
int parse_pid(const char *text, pid_t *ret_pid);

/* The same for a device number such as "8:1", with both parts in base 10 or 16. */
int parse_device(const char *text, unsigned base, dev_t *ret_device);

/* Replaces octal escapes, by which the kernel represents blanks and newlines in paths ("\040"). */
void parse_unescape(char *text);

/* Returns the value if `line` is "KEY: VALUE" with this key, else NULL. */
const char *parse_value(const char *line, const char *key);

/* Returns the number at the start of a value such as "  123 kB", or 0. */
uint64_t parse_leading_number(const char *value);
