/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Images with plain contents: memory (pages-*.img) and deleted files (ghost-file-*.img). They may
 * be larger than the machine's memory, and a capture does not read them to decide anything. So CRIU
 * writes them straight to the snapshot. All other images stay in memory, where only the capture
 * reaches them, until it has read them.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Whether CRIU creates such an image by opening `path` with these flags. */
bool bulk_has(const char *path, int flags);

/* Creates the image in the snapshot. Returns like open(2). */
int bulk_make(const char *path, int flags);

/*
 * For processes that share pages, CRIU also opens files with pages in the directory `parent`
 * (host/criu/images/forked-pages.c, and older snapshots). These functions open them where they are:
 * in the directory of the images.
 *
 * Call bulk_begin() before CRIU works. `images`: the directory of the images.
 */
void bulk_begin(int images);

/* Whether CRIU looks for shared pages by opening `path` in `directory`. */
bool bulk_is_shared(int directory, const char *path, int flags);

/* Opens them. Returns like openat(2). */
int bulk_open_shared(int directory, const char *path, int flags, mode_t mode);
