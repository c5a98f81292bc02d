/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the random generators of a frozen tree, so that each copy can get its own numbers
 * (host/memory/reseed.h). Nothing runs in the processes, and they are only read. The threads that
 * save large memory search it on the way, and a helper searches the rest while CRIU saves it.
 *
 * A failure of the search does not fail the checkpoint. It becomes a note, like all that copies
 * are known to share.
 */
#pragma once

#include <jansson.h>

#include "base/basic/cleanup.h"
#include "base/basic/reporter.h"
#include "host/memory/select.h"

struct generator_search;

/* Starts to search the memory that `selection` does not have. The caller frees the result with
 * generator_search_free(). Errors: "out-of-memory", "system". */
int generator_search_start(const struct memory_process *processes, size_t count,
                           const struct memory_selection *selection,
                           struct generator_search **ret_search, struct error *error);

/* Searches `length` bytes from `offset` in a selected range, which are in `data`. Any thread of any
 * process that has started after the search may call this. */
void generator_search_piece(struct generator_search *search, const struct memory_range *range,
                            uint64_t offset, const void *data, size_t length);

/* Reads what was found. All selected memory must have been searched, `images` must have CRIU's
 * images, and the tree must still be frozen. Errors: those of interrupt_check(). */
int generator_search_finish(struct generator_search *search, int images, struct error *error);

/* Decides which generators a restore renews, and returns a new list for the member RESEED_MEMBER
 * of the manifest. The tree may run again: this takes up to a second. */
json_t *generator_search_describe(struct generator_search *search, struct reporter *reporter);

/* After that, returns a new list for the member RESEED_SHARED_MEMBER. */
json_t *generator_search_name_shared(const struct generator_search *search);

/* Accepts NULL. */
void generator_search_free(struct generator_search *search);

DEFINE_CLEANUP(free_generator_search, struct generator_search *, generator_search_free)
