/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/bucket/headers.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"

void headers_add(struct headers *headers, const char *format, ...)
{
    va_list arguments;

    assert(headers->count < HEADERS_MAXIMUM);
    va_start(arguments, format);
    headers->lines[headers->count++] = text_vformat(format, arguments);
    va_end(arguments);
}

/* None of our names begins with another, so whole lines sort like their names. */
static int compare_lines(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

void headers_sort(struct headers *headers)
{
    qsort(headers->lines, headers->count, sizeof *headers->lines, compare_lines);
}

void headers_done(struct headers *headers)
{
    for (size_t i = 0; i < headers->count; i++)
        free(headers->lines[i]);
    *headers = HEADERS_INIT;
}
