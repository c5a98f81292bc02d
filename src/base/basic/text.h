/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Strings and buffers. Functions that return a string allocate it, and the caller frees it. These
 * allocations are small, and the program ends when memory for them is exhausted; it is designed to
 * survive an end at any point. Data whose size depends on input goes into a struct buffer, which
 * has a maximum and returns -ENOMEM.
 */
#pragma once

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Allocates zeroed memory. Never returns NULL. */
void *allocate(size_t size);

char *text_copy(const char *text);
char *text_copy_or_null(const char *text); /* NULL for NULL */
char *text_format(const char *format, ...) __attribute__((format(printf, 1, 2)));
char *text_vformat(const char *format, va_list arguments) __attribute__((format(printf, 1, 0)));

bool text_equal(const char *a, const char *b); /* either may be NULL; NULL equals only NULL */
bool text_starts_with(const char *text, const char *prefix);
bool text_ends_with(const char *text, const char *suffix);

/* Convert a string that is a decimal number and nothing else. Return 0, -EINVAL or -ERANGE. */
int text_to_uint64(const char *text, uint64_t *ret_value);
int text_to_int(const char *text, int *ret_value);

/* The value of a hexadecimal digit, 0 to 15, or -1 when the character is no such digit. */
int text_hex_digit(char digit);

/* Returns two hexadecimal digits for each byte. The caller frees them. */
char *text_encode_hex(const void *data, size_t length);

/* Writes the bytes of such a text to `buffer`, and returns their number. -EINVAL: `text` is NULL,
 * invalid, or has more than `size` bytes. */
int text_decode_hex(const char *text, void *buffer, size_t size);

/* Returns the length in bytes of the UTF-8 character (RFC 3629) at `text`, or 0 when it is
 * malformed. `left` is the number of bytes that may be read; SIZE_MAX for a zero-terminated
 * string. */
size_t utf8_length(const char *text, size_t left);

/* Returns a copy in which U+FFFD replaces each byte that does not belong to a well-formed
 * character. */
char *text_to_utf8(const char *text);

/* Formats a size for people: "512 B", "1.5 GiB". */
char *text_bytes(uint64_t bytes);

/* A buffer that grows up to `maximum`. Unless it is empty, a zero byte follows the data. */
struct buffer {
    char *data;
    size_t length;
    size_t capacity;
    size_t maximum; /* of `length` */
};

#define BUFFER_INIT(max) ((struct buffer){.maximum = (max)})

int buffer_append(struct buffer *buffer, const void *data, size_t length); /* -ENOMEM, -EFBIG */
int buffer_printf(struct buffer *buffer, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void buffer_done(struct buffer *buffer);
