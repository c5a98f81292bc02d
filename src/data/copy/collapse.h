/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Huge pages for memory that is about to be filled. With small pages, allocating memory takes
 * longer than copying to it.
 *
 * MADV_COLLAPSE (Linux 6.1, madvise(2)) replaces small pages by huge ones, but only where at least
 * one small page exists. So the caller has to allocate one in each huge page. Other than the
 * system's setting, it works for memory that was not marked for huge pages.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HUGE_PAGE ((uint64_t)2 << 20)

/* With more threads, small pages are faster. In each call, the kernel waits for all processors, and
 * only one thread at a time does that (lru_add_drain_all). Measured: 2 threads fill memory twice as
 * fast with huge pages, 15 threads four times as slowly. */
enum { COLLAPSE_THREADS_MAXIMUM = 4 };

/* The state of one thread; zero at first. */
struct collapse_pace {
    uint64_t skip;  /* bytes that get small pages before huge ones are tried again */
    uint64_t pause; /* the value of `skip` after the last slow call */
};

/* Whether to try huge pages for the next `size` bytes. On some machines, they are slower: the host
 * of a virtual machine may have taken back memory that was free for a while, and provides it again
 * page by page. Smaller free areas are not taken back. So after a slow call, this function returns
 * false for a while. */
bool collapse_is_worthwhile(struct collapse_pace *pace, uint64_t size);

/* Asks for huge pages, in this process (`pidfd` is -1) or in another one. The range has to be
 * aligned to HUGE_PAGE. Returns a negative errno if the kernel refuses; the memory then has small
 * pages. */
int collapse_pages(struct collapse_pace *pace, int pidfd, void *memory, size_t size);
