/* SPDX-License-Identifier: Apache-2.0 */
/* Looks into the page cache without changing it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/mman.h>

/* `offset` is a multiple of the page size. */
static inline bool page_is_cached(int fd, uint64_t offset)
{
    void *map = mmap(NULL, 1, PROT_NONE, MAP_SHARED, fd, (off_t)offset);
    unsigned char cached = 0;

    assert_true(map != MAP_FAILED);
    assert_int_equal(mincore(map, 1, &cached), 0);
    assert_int_equal(munmap(map, 1), 0);
    return cached & 1;
}
