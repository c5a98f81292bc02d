/* SPDX-License-Identifier: Apache-2.0 */
/* The other snapshots of a store whose chunks a new one may share. */
#pragma once

#include "data/remote/transfer.h"

struct data_key;
struct inventory;

enum { DONORS_MAXIMUM = 8 };

/* Zero at first. */
struct donor_list {
    struct snapshot_objects donors[DONORS_MAXIMUM]; /* the most promising first */
    size_t count;
};

/* Fills the list. It is called in the leaf process of a packer, before that has threads, and only
 * the descriptor of the transfer is open there. */
typedef int donor_search(void *context, struct donor_list *list, struct error *error);

void donor_list_done(struct donor_list *list);

/* The rest is private to src/data/pack. */

/* Leaves out those whose tables would cost too much for a new snapshot of `bytes`. */
void donors_limit(struct donor_list *list, uint64_t bytes);

/* Returns the size of a snapshot from which on donors_limit() leaves all of them. */
uint64_t donors_worthwhile_bytes(const struct donor_list *list);

/* Fetches the tables, and adds their chunks. Leaves out one that is missing or damaged, or has
 * another key. Codes of data/remote/transfer.h, "out-of-memory". */
int donors_load(const struct donor_list *list, struct transfer *transfer,
                const struct data_key *key, struct inventory *inventory, struct error *error);
