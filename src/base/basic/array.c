/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/array.h"

#include <stdint.h>
#include <stdlib.h>

void *array_with_room(void *array, size_t count, size_t size)
{
    size_t capacity = count ? 2 * count : 1;

    /* The memory is full only when the count is a power of two (or 0). */
    if (count & (count - 1))
        return array;
    if (count > SIZE_MAX / 2 / size)
        return NULL;
    return realloc(array, capacity * size);
}
