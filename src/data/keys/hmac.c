/* SPDX-License-Identifier: Apache-2.0 */
#include "data/keys/hmac.h"

#include <string.h>

#include "base/basic/text.h"

enum { BLOCK_BYTES = 64, INNER_PAD = 0x36, OUTER_PAD = 0x5c };

/* One of the two hashes, of a padded key, a prefix and a text. */
struct hmac_pass {
    unsigned char key[BLOCK_BYTES];
    const char *prefixes;
    size_t prefix_bytes;
    const struct sha256_text *texts;
    unsigned char *steps; /* how many of the three each text has given */
};

static ssize_t read_hmac_piece(void *context, size_t number, const void **ret_piece)
{
    const struct hmac_pass *pass = context;
    const unsigned step = pass->steps[number]++;

    if (step == 0) {
        *ret_piece = pass->key;
        pass->steps[number] += pass->prefix_bytes == 0;
        return BLOCK_BYTES;
    }
    if (step == 1) {
        *ret_piece = pass->prefixes + number * pass->prefix_bytes;
        return (ssize_t)pass->prefix_bytes;
    }
    *ret_piece = pass->texts[number].data;
    return step == 2 ? (ssize_t)pass->texts[number].length : 0;
}

static void run_hmac_pass(const struct sha256 *key, unsigned char pad, const void *prefixes,
                          size_t prefix_bytes, struct sha256_text *texts, size_t count)
{
    CLEANUP(free_ptr) unsigned char *steps = allocate(count + 1);
    struct hmac_pass pass = {
        .prefixes = prefixes, .prefix_bytes = prefix_bytes, .texts = texts, .steps = steps};

    memset(pass.key, pad, sizeof pass.key);
    for (size_t i = 0; i < sizeof key->bytes; i++)
        pass.key[i] ^= key->bytes[i];
    (void)sha256_of_each_read(texts, count, read_hmac_piece, &pass);
    explicit_bzero(pass.key, sizeof pass.key);
}

void hmac_of_each(const struct sha256 *key, const void *prefixes, size_t prefix_bytes,
                  struct sha256_text *texts, size_t count)
{
    CLEANUP(free_ptr) struct sha256_text *outer = allocate((count + 1) * sizeof *outer);

    run_hmac_pass(key, INNER_PAD, prefixes, prefix_bytes, texts, count);
    for (size_t i = 0; i < count; i++)
        outer[i] = (struct sha256_text){.data = texts[i].digest.bytes, .length = SHA256_BYTES};
    run_hmac_pass(key, OUTER_PAD, NULL, 0, outer, count);
    for (size_t i = 0; i < count; i++)
        texts[i].digest = outer[i].digest;
}
