/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transparent huge pages while the driver copies device memory.
 *
 * The driver copies it to memory that it maps with MAP_POPULATE. For 16 GiB, the kernel then makes
 * four million small pages with one thread, which takes 6 of 9 seconds. The driver does not ask for
 * huge pages (madvise(2)), and nobody else can do so for it. So for that time the setting of the
 * machine changes from "madvise" to "always". "never" stays as it is: somebody wants that.
 *
 * Kernel documentation: Documentation/admin-guide/mm/transhuge.rst
 */
#pragma once

#include "base/basic/leaf.h"

#define HUGE_PAGES_SETTING "/sys/kernel/mm/transparent_hugepage/enabled"

struct huge_pages {
    struct leaf leaf;
    const char *path; /* NULL: the setting was left alone */
};

#define HUGE_PAGES_INIT ((struct huge_pages){.leaf = LEAF_INIT})

/* Changes the setting in the file `path`, if it is "madvise" and this process may change it. A
 * process of its own changes it back at huge_pages_end(), and also when the caller is killed. If
 * that process is killed instead, huge_pages_end() does. `path` is borrowed until then. */
struct huge_pages huge_pages_begin(const char *path);
void huge_pages_end(struct huge_pages *pages);
