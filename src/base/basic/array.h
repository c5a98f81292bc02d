/* SPDX-License-Identifier: Apache-2.0 */
/* Arrays that grow by one element at a time. The capacity is always the count, rounded up to a
 * power of two. It needs no variable of its own: an array is a pointer and a count. */
#pragma once

#include <errno.h>
#include <stddef.h>

/*
 * Makes room for one more element after the `count` elements of `array` (a pointer variable, NULL
 * when empty). Returns 0, or -ENOMEM and leaves the array unchanged. The array must never shrink,
 * and only this macro may allocate its memory.
 */
#define ARRAY_GROW(array, count)                                                       \
    (__extension__({                                                                   \
        __typeof__(array) grown_ = array_with_room((array), (count), sizeof *(array)); \
        if (grown_)                                                                    \
            (array) = grown_;                                                          \
        grown_ ? 0 : -ENOMEM;                                                          \
    }))

/* Used by ARRAY_GROW: returns `array`, reallocated if necessary, or NULL when memory is
 * exhausted. */
void *array_with_room(void *array, size_t count, size_t size);
