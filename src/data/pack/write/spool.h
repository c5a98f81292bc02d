/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files in memory for packs that are encoded, until the store and the cache have them. A pack is
 * named by its digest, so it has to be complete before its upload begins. The files are used again,
 * because new pages cost more than the copy to them.
 *
 * The network process gets their descriptors, and could keep them. So each file is sealed, and only
 * the mapping of this process can change it: a later pack gets its name from what is in the file.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

enum { SPOOL_FILES_SCARCE = 2, SPOOL_FILES_MAXIMUM = 256 };

struct spool_file {
    int fd;
    char *memory;
    size_t size;
    size_t populated; /* the bytes before this have pages */
};

struct spool {
    unsigned wanted; /* files, if there is memory for them */
    uint64_t memory;
    uint64_t largest; /* pack so far */
    unsigned count;   /* of the files that exist */
    struct spool_file *unused[SPOOL_FILES_MAXIMUM];
    unsigned unused_count;
};

/* For so many threads that encode. It takes at most `memory` bytes. */
struct spool spool_for_threads(unsigned threads, uint64_t memory);
/* Returns how many packs it takes at a time, which is at least SPOOL_FILES_SCARCE in any case. */
unsigned spool_capacity(const struct spool *spool);
/* Returns 1 and a file for a pack of up to `bytes`, which may have old contents. 0: there is no
 * room until a file is returned. "system". */
int spool_take(struct spool *spool, uint64_t bytes, struct spool_file **ret_file,
               struct error *error);
/* `file` may be NULL. */
void spool_return(struct spool *spool, struct spool_file *file);
void spool_done(struct spool *spool);

/* For any thread. Returns 0 or a negative errno. */
int spool_file_write(struct spool_file *file, const void *data, size_t length, size_t offset);
