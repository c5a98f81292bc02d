/* SPDX-License-Identifier: Apache-2.0 */
#include "base/http/printable.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

/* Returns the length in bytes of the character at `text`, or 0 if it is malformed or a control
 * character. */
static size_t printable_length(const char *text, size_t left)
{
    size_t length = utf8_length(text, left);
    unsigned char first = (unsigned char)text[0], second = length > 1 ? (unsigned char)text[1] : 0;

    if (length == 1)
        return first >= 0x20 && first != 0x7f;
    /* U+0080 to U+009F are control characters, too. */
    return length == 2 && first == 0xc2 && second < 0xa0 ? 0 : length;
}

char *printable_copy(const char *data, size_t length, size_t maximum)
{
    bool cut = length > maximum;
    size_t left = cut ? maximum : length, used = 0;
    char *copy = allocate(left + sizeof "...");

    while (left > 0) {
        size_t n = printable_length(data, left);

        if (n > 0)
            memcpy(copy + used, data, n);
        else
            copy[used] = '?', n = 1;
        used += n;
        data += n;
        left -= n;
    }
    if (cut)
        memcpy(copy + used, "...", sizeof "...");
    return copy;
}

char *printable_percent_decode(const char *text, size_t maximum)
{
    size_t length = strlen(text), used = 0;
    CLEANUP(free_ptr) char *decoded = allocate(length + 1);

    for (size_t i = 0; i < length; i++) {
        int high = text[i] == '%' ? text_hex_digit(text[i + 1]) : -1;
        int low = high >= 0 ? text_hex_digit(text[i + 2]) : -1;

        if (low >= 0) {
            decoded[used++] = (char)(high * 16 + low);
            i += 2;
        } else {
            decoded[used++] = text[i];
        }
    }
    return printable_copy(decoded, used, maximum);
}
