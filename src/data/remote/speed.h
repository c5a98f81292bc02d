/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out whether the store delivers bytes sooner than a local disk or volume that has them. */
#pragma once

#include "data/remote/transfer.h"

/* Rates are in bytes per second. */
struct speed_contest {
    uint64_t bytes; /* that one of the two has to deliver */
    double local;
    double store; /* at least; 0: it was not measured */
};

/* Whether a local source is so slow that it pays to measure the store. */
bool speed_contest_is_open(const struct speed_contest *contest);

/* Reads from some objects of the store for a fraction of a second, and sets `store`. */
int speed_contest_run(struct speed_contest *contest, struct transfer *transfer,
                      const struct object *objects, size_t count, struct error *error);

/* The same with an object of random bytes, which it writes and removes. */
int speed_contest_run_with_sample(struct speed_contest *contest, struct transfer *transfer,
                                  struct error *error);

/* Whether the store is clearly faster. */
bool speed_contest_favours_store(const struct speed_contest *contest);
