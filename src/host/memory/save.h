/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies selected memory of stopped processes into the shards of a snapshot, while CRIU writes its
 * images. The processes are only read: they keep all their pages, also when the copy fails. A leaf
 * process with several threads does the work.
 */
#pragma once

#include "base/basic/cleanup.h"
#include "data/bulk/writer.h"
#include "data/copy/progress.h"
#include "host/memory/select.h"

struct generator_search;

/* Reads `size` bytes from `offset` in a selected range. Error: "process-unreadable". */
int memory_range_read(const struct memory_range *range, uint64_t offset, void *data, size_t size,
                      struct error *error);

struct memory_save;

/* Starts the copy and returns at once. `selection`, which must not be empty, and `bulk` must
 * outlive it. `search` sees all that is copied, and may be NULL. The caller frees the result with
 * memory_save_free(). */
int memory_save_start(const struct memory_selection *selection, struct bulk_writer *bulk,
                      struct generator_search *search, struct memory_save **ret_save,
                      struct error *error);

/* Waits until all is copied and adds it to the index of the bulk data. Errors:
 * "process-unreadable", "snapshot-write", "disk-full", "interrupted". */
int memory_save_finish(struct memory_save *save, const struct progress *progress,
                       struct error *error);

/* Frees a copy, and stops it first if it still runs. Accepts NULL. */
void memory_save_free(struct memory_save *save);

DEFINE_CLEANUP(free_memory_save, struct memory_save *, memory_save_free)
