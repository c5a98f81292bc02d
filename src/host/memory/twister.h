/* SPDX-License-Identifier: Apache-2.0 */
/*
 * States of the Mersenne Twister MT19937, as CPython's module `random` has them. The generator
 * hands out the 624 words of its state, and then computes the next 624 in place: it "twists". That
 * can be undone, and so can the seeding. So a state shows whether it descends from a short seed,
 * which a program has chosen, or from 624 words of the system.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { TWISTER_LENGTH = 624 };

struct twister {
    uint32_t values[TWISTER_LENGTH];
};

/* Whether seeding has produced this state, which has not been twisted since. */
bool twister_is_new(const struct twister *state);

/* Whether the words are a new or a completely twisted state. Of other data, 2^-31 pass. */
bool twister_is_whole(const struct twister *state);

/* Undoes a twist that a thread has begun and not finished. Returns false if the words are not in
 * the middle of one. */
bool twister_undo_partial(struct twister *state);

/* Undoes the last twist. */
void twister_undo(struct twister *state);

/* Whether seeding with at most 2048 bits gives this state. A text as seed has 512 bits more than
 * its own. */
bool twister_has_short_seed(const struct twister *state);

/* Replaces a state by a whole one that depends only on it and on `salt`. */
void twister_derive(struct twister *state, const char *salt);
