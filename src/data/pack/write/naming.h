/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the digests of encoded packs, which are their names. On a processor without instructions
 * for SHA, eight packs side by side take hardly longer than one alone. So they are named in
 * batches.
 */
#pragma once

#include "data/pack/write/pending-pack.h"

/* Returns how many packs should be named together, from 1 to SHA256_LANES. `named`: how many have
 * come before them. `capacity`: that of the spool. */
unsigned naming_batch_size(size_t named, unsigned capacity);

/* Sets the digests of up to SHA256_LANES packs, whose inputs are beneath `directory`.
 * "snapshot-read". */
int naming_digest_packs(struct pending_pack *const *packs, size_t count, int directory,
                        struct error *error);
