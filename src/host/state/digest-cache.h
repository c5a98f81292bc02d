/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checksums of files that this machine has read: DIRECTORY/.digests/table. A file is known by
 * its stamp, a hash of its device, inode, size and times. No program can set the time of the last
 * change, so a file that was written to has another stamp.
 *
 * The table has a fixed size, and a new entry replaces an old one. Each entry has its own check
 * value. So operations use the table at the same time without a lock, and a damaged entry only
 * means that a file is read again.
 *
 * A write through a mapping may leave the times as they are, and is then missed. The checksum is
 * not cryptographic. A container that restores itself keeps the table in its store, if it can write
 * there.
 */
#pragma once

#include <stdbool.h>
#include <sys/stat.h>

#include "data/copy/digest.h"

#define DIGEST_CACHE_DIRECTORY ".digests"

/* Calculates the stamp of an open file (O_PATH is enough). Returns false if its times don't show
 * changes, as in an image of a file system, where they are whatever its maker chose. */
bool file_stamp(int fd, const char *path, const struct stat *st, struct digest *ret_stamp);

/* Returns a descriptor of the table, or -1 if there is no table that only we can write. The
 * functions below accept -1. */
int digest_cache_open(const char *directory, bool create);

bool digest_cache_find(int cache, const struct digest *stamp, struct digest *ret_checksum);
void digest_cache_add(int cache, const struct digest *stamp, const struct digest *checksum);
