/* SPDX-License-Identifier: Apache-2.0 */
/* The interface of /proc/PID/pagemap (Documentation/admin-guide/mm/pagemap.rst of the kernel): an
 * entry of 64 bits for each page, and since Linux 6.7 an ioctl(2) that lists ranges of pages.
 * Defined here because the headers of Debian 12 lack the ioctl. */
#pragma once

#include <linux/ioctl.h>
#include <stdint.h>

enum pagemap_category {
    PAGEMAP_FILE = 1 << 2, /* page of a file or of shared memory */
    PAGEMAP_PRESENT = 1 << 3,
    PAGEMAP_SWAPPED = 1 << 4,
    PAGEMAP_ZERO = 1 << 5,  /* the kernel's shared zero page */
    PAGEMAP_GUARD = 1 << 8, /* MADV_GUARD_INSTALL; since Linux 6.15 */
};

struct pagemap_region {
    uint64_t start, end, categories;
};

struct pagemap_scan {
    uint64_t size, flags, start, end;
    uint64_t walk_end; /* set by the kernel: address at which the scan ended */
    uint64_t regions;  /* address of an array of struct pagemap_region */
    uint64_t region_count, page_maximum;
    uint64_t inverted, all_of, any_of; /* masks of categories that select pages */
    uint64_t returned;                 /* mask of the categories to report in each region */
};

#define PAGEMAP_SCAN_REQUEST _IOWR('f', 16, struct pagemap_scan)

/* Bits of an entry. */
#define PAGEMAP_ENTRY_FRAME ((UINT64_C(1) << 55) - 1) /* page frame; 0 without CAP_SYS_ADMIN */
#define PAGEMAP_ENTRY_EXCLUSIVE (UINT64_C(1) << 56)   /* no other process has mapped this page */
#define PAGEMAP_ENTRY_GUARD (UINT64_C(1) << 58)
#define PAGEMAP_ENTRY_FILE (UINT64_C(1) << 61)
#define PAGEMAP_ENTRY_SWAPPED (UINT64_C(1) << 62)
#define PAGEMAP_ENTRY_PRESENT (UINT64_C(1) << 63)
