/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A temporary local directory for remote stores. It contains a capture until that is published, or
 * the files of a snapshot while CRIU restores from them. It does not outlive its owner
 * (data/store/scratch.h).
 */
#pragma once

#include "base/basic/error.h"

struct store;

struct staging {
    int parent;    /* the scratch directory */
    int outer;     /* a directory with the lock of the owner */
    char *name;    /* of `outer` in `parent` */
    int directory; /* the directory for files, in `outer` */
};

#define STAGING_INIT ((struct staging){.parent = -1, .outer = -1, .directory = -1})

/* Creates a directory in the scratch directory of the store, which is created if necessary.
 * "store-scratch": the store has none. "snapshot-write", "disk-full". */
int staging_make(const struct store *store, struct staging *ret_staging, struct error *error);

/* Removes the directory with all its contents. */
void staging_remove(struct staging *staging);

/* The same for a snapshot that was not published: the files that were kept for it elsewhere
 * (data/store/kept-names.h) are removed as well. */
void staging_withdraw(struct staging *staging);
