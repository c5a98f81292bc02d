/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/text.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void *abort_if_null(void *allocated)
{
    if (!allocated) {
        (void)fputs("out of memory\n", stderr);
        abort();
    }
    return allocated;
}

void *allocate(size_t size)
{
    return abort_if_null(calloc(1, size ? size : 1));
}

char *text_copy(const char *text)
{
    return abort_if_null(strdup(text));
}

char *text_copy_or_null(const char *text)
{
    return text ? text_copy(text) : NULL;
}

char *text_vformat(const char *format, va_list arguments)
{
    char *text = NULL;

    /* vasprintf(3) leaves the pointer undefined after a failure. */
    if (vasprintf(&text, format, arguments) < 0)
        text = NULL;
    return abort_if_null(text);
}

char *text_format(const char *format, ...)
{
    va_list arguments;
    char *text;

    va_start(arguments, format);
    text = text_vformat(format, arguments);
    va_end(arguments);
    return text;
}

bool text_equal(const char *a, const char *b)
{
    return a == b || (a && b && strcmp(a, b) == 0);
}

bool text_starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool text_ends_with(const char *text, const char *suffix)
{
    size_t length = strlen(text), tail = strlen(suffix);

    return length >= tail && strcmp(text + length - tail, suffix) == 0;
}

int text_to_uint64(const char *text, uint64_t *ret_value)
{
    uint64_t value = 0;

    if (!text || !*text)
        return -EINVAL;
    for (; *text; text++) {
        unsigned digit = (unsigned)(*text - '0');

        if (*text < '0' || *text > '9')
            return -EINVAL;
        if (__builtin_mul_overflow(value, 10, &value) ||
            __builtin_add_overflow(value, digit, &value))
            return -ERANGE;
    }
    *ret_value = value;
    return 0;
}

int text_to_int(const char *text, int *ret_value)
{
    bool negative = text && *text == '-';
    uint64_t value = 0;
    int r = text_to_uint64(negative ? text + 1 : text, &value);

    if (r < 0)
        return r;
    if (value > INT_MAX)
        return -ERANGE;
    *ret_value = negative ? -(int)value : (int)value;
    return 0;
}

int text_hex_digit(char digit)
{
    if (digit >= '0' && digit <= '9')
        return digit - '0';
    if (digit >= 'a' && digit <= 'f')
        return digit - 'a' + 10;
    if (digit >= 'A' && digit <= 'F')
        return digit - 'A' + 10;
    return -1;
}

size_t utf8_length(const char *text, size_t left)
{
    const unsigned char *c = (const unsigned char *)text;
    size_t length;

    if (left == 0)
        return 0;
    if (c[0] < 0x80)
        return 1;
    if (c[0] >= 0xc2 && c[0] <= 0xdf)
        length = 2;
    else if ((c[0] & 0xf0) == 0xe0)
        length = 3;
    else if (c[0] >= 0xf0 && c[0] <= 0xf4)
        length = 4;
    else
        return 0;
    if (left < length)
        return 0;
    for (size_t i = 1; i < length; i++) {
        if ((c[i] & 0xc0) != 0x80)
            return 0;
    }
    /* RFC 3629 forbids encodings that are longer than necessary, surrogates, and characters beyond
     * U+10FFFF. */
    if ((c[0] == 0xe0 && c[1] < 0xa0) || (c[0] == 0xed && c[1] > 0x9f) ||
        (c[0] == 0xf0 && c[1] < 0x90) || (c[0] == 0xf4 && c[1] > 0x8f))
        return 0;
    return length;
}

char *text_to_utf8(const char *text)
{
    static const char replacement[] = "\xef\xbf\xbd";
    char *copy = allocate(strlen(text) * strlen(replacement) + 1), *end = copy;

    while (*text) {
        /* No limit is needed: the terminating zero is not valid inside a character. */
        size_t length = utf8_length(text, SIZE_MAX);

        if (length > 0) {
            end = mempcpy(end, text, length);
            text += length;
        } else {
            end = mempcpy(end, replacement, strlen(replacement));
            text++;
        }
    }
    return copy;
}

char *text_bytes(uint64_t bytes)
{
    static const char *const units[] = {"KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    double value = (double)bytes;
    int unit = -1;

    while (value >= 1024 && unit < 5) {
        value /= 1024;
        unit++;
    }
    if (unit < 0)
        return text_format("%" PRIu64 " B", bytes);
    return text_format("%.1f %s", value, units[unit]);
}

int buffer_append(struct buffer *buffer, const void *data, size_t length)
{
    size_t needed;

    if (__builtin_add_overflow(buffer->length, length, &needed) || needed > buffer->maximum)
        return -EFBIG;
    if (needed + 1 > buffer->capacity) {
        size_t capacity = buffer->capacity ? buffer->capacity : 256;
        char *grown;

        while (capacity < needed + 1)
            capacity *= 2;
        grown = realloc(buffer->data, capacity);
        if (!grown)
            return -ENOMEM;
        buffer->data = grown;
        buffer->capacity = capacity;
    }
    if (length)
        memcpy(buffer->data + buffer->length, data, length);
    buffer->length = needed;
    buffer->data[needed] = 0;
    return 0;
}

int buffer_printf(struct buffer *buffer, const char *format, ...)
{
    va_list arguments;
    char *text;
    int r;

    va_start(arguments, format);
    text = text_vformat(format, arguments);
    va_end(arguments);
    r = buffer_append(buffer, text, strlen(text));
    free(text);
    return r;
}

void buffer_done(struct buffer *buffer)
{
    free(buffer->data);
    *buffer = BUFFER_INIT(buffer->maximum);
}

char *text_encode_hex(const void *data, size_t length)
{
    char *text = allocate(2 * length + 1);

    for (size_t i = 0; i < length; i++)
        (void)snprintf(text + 2 * i, 3, "%02x", ((const unsigned char *)data)[i]);
    return text;
}

int text_decode_hex(const char *text, void *buffer, size_t size)
{
    size_t count = 0;

    for (; text && *text; text += 2) {
        int high = text_hex_digit(text[0]), low = text_hex_digit(text[1]);

        if (high < 0 || low < 0 || count == size)
            return -EINVAL;
        ((unsigned char *)buffer)[count++] = (unsigned char)(high * 16 + low);
    }
    return text ? (int)count : -EINVAL;
}
