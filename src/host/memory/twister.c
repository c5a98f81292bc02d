/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Successive states are pieces of one sequence x. Its word k + 624 is the word k + 397, combined
 * with a reversible function of the highest bit of word k and the other bits of word k + 1.
 */
#include "host/memory/twister.h"

#include <stddef.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "data/copy/sha256.h"

enum { LENGTH = TWISTER_LENGTH, HALF = LENGTH / 2, MIDDLE = 397, SEED_LENGTH_MAXIMUM = 64 };

static const uint32_t highest_bit = UINT32_C(1) << 31;

/* Returns the highest bit of x[k] and the other bits of x[k + 1], for x[k + 624] and x[k + 397]. */
static inline uint32_t joined_bits(uint32_t result, uint32_t middle)
{
    const uint32_t mixed = result ^ middle, odd = mixed >> 31;

    return (mixed ^ (-odd & 0x9908b0df)) << 1 | odd;
}

/* Returns x[k], for pointers to x[k + 623] and x[k + 396]. */
static inline uint32_t earlier_word(const uint32_t *results, const uint32_t *middles)
{
    return (joined_bits(results[1], middles[1]) & highest_bit) |
           (joined_bits(results[0], middles[0]) & ~highest_bit);
}

/* Whether 624 words can be a piece of a sequence: the last one depends on the first. */
static bool is_piece_of_sequence(const uint32_t *x)
{
    return ((joined_bits(x[LENGTH - 1], x[MIDDLE - 1]) ^ x[0]) & ~highest_bit) == 0;
}

bool twister_is_new(const struct twister *state)
{
    return state->values[0] == highest_bit;
}

bool twister_is_whole(const struct twister *state)
{
    return twister_is_new(state) || is_piece_of_sequence(state->values);
}

bool twister_undo_partial(struct twister *state)
{
    uint32_t x[2 * LENGTH];

    /* The old words that are left, and the `done` new ones, are a piece of the sequence. */
    memcpy(x, state, sizeof *state);
    memcpy(x + LENGTH, state, sizeof *state);
    for (size_t done = 1; done < LENGTH; done++) {
        if (!is_piece_of_sequence(x + done))
            continue;
        for (size_t k = done; k-- > 0;)
            x[k] = earlier_word(x + k + LENGTH - 1, x + k + MIDDLE - 1);
        memcpy(state, x, sizeof *state);
        return true;
    }
    return false;
}

/* The words of one half don't depend on each other, so compilers use vector instructions. */
static void compute_earlier_half(uint32_t *restrict half, const uint32_t *restrict later)
{
    for (size_t k = 0; k < HALF; k++)
        half[k] = earlier_word(later + k + LENGTH - 1 - HALF, later + k + MIDDLE - 1 - HALF);
}

void twister_undo(struct twister *state)
{
    uint32_t x[2 * LENGTH];

    memcpy(x + LENGTH, state, sizeof *state);
    compute_earlier_half(x + HALF, x + LENGTH);
    compute_earlier_half(x, x + HALF);
    memcpy(state, x, sizeof *state);
}

static inline uint32_t spread_word(uint32_t word, uint32_t factor)
{
    return (word ^ word >> 30) * factor;
}

/* Seeding fills the state with constants, adds the seed to them again and again in one pass, and
 * mixes the words in another. This undoes both passes, and looks for the repetition. The passes
 * change the first words twice, so these are left out. */
bool twister_has_short_seed(const struct twister *state)
{
    enum { FIRST = 4, END = FIRST + SEED_LENGTH_MAXIMUM + 2 };
    const uint32_t *values = state->values;
    uint32_t constant = 19650218, before = 0, added[END];

    for (uint32_t i = 1; i < END; i++) {
        const uint32_t unmixed = (values[i] + i) ^ spread_word(values[i - 1], 1566083941);

        constant = spread_word(constant, 1812433253) + i;
        added[i] = unmixed - (constant ^ spread_word(before, 1664525));
        before = unmixed;
        if (i > FIRST + 1 && added[i - 1] == added[FIRST] && added[i] == added[FIRST + 1])
            return true;
    }
    return false;
}

void twister_derive(struct twister *state, const char *salt)
{
    CLEANUP(free_sha256) struct sha256_state *hash = sha256_begin();
    const bool is_new = twister_is_new(state);
    uint32_t *values = state->values;
    struct sha256 key;

    sha256_update(hash, state, sizeof *state);
    sha256_update(hash, salt, strlen(salt));
    key = sha256_finish(hash);
    for (size_t at = 0; at < sizeof *state; at += SHA256_BYTES) {
        struct sha256 block;

        sha256_update(hash, &key, sizeof key);
        sha256_update(hash, &at, sizeof at);
        block = sha256_finish(hash);
        memcpy((char *)values + at, &block, sizeof block);
    }
    values[0] = is_new ? highest_bit : joined_bits(values[LENGTH - 1], values[MIDDLE - 1]);
}
