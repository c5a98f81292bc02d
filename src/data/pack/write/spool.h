/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files in memory for packs that are encoded, until the store and the cache have them. A pack is
 * named by its digest, so it has to be complete before its upload begins. The files are used again,
 * because new pages cost more than the copy to them.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

enum { SPOOL_FILES_SCARCE = 2, SPOOL_FILES_MAXIMUM = 256 };

struct spool {
    unsigned wanted; /* files, if there is memory for them */
    uint64_t memory;
    uint64_t largest; /* pack so far */
    unsigned count;   /* of the files that exist */
    int unused[SPOOL_FILES_MAXIMUM];
    unsigned unused_count;
};

/* For so many threads that encode. It takes at most `memory` bytes. */
struct spool spool_for_threads(unsigned threads, uint64_t memory);
/* Returns how many packs it takes at a time, which is at least SPOOL_FILES_SCARCE in any case. */
unsigned spool_capacity(const struct spool *spool);
/* Returns 1 and a file for a pack of up to `bytes`, which may have old contents. 0: there is no
 * room until a file is returned. "system". */
int spool_take(struct spool *spool, uint64_t bytes, int *ret_fd, struct error *error);
/* Takes `*fd`, unless that is negative. */
void spool_return(struct spool *spool, int *fd);
void spool_done(struct spool *spool);
