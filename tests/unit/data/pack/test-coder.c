/* SPDX-License-Identifier: Apache-2.0 */
/* Chunks come back from each form and cipher, have the specified bytes, and can't be altered. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "data/pack/coder.h"

enum { SIZE = 48 << 10, SMALL = 2201 };
enum sample { BF16, FP16, FP16_OF_BF16, RANDOM, INT8, REPEATED, TEXT, CONSTANT, RARE, SAMPLES };

static const struct data_key key = {{1, 2, 3}}, other_key = {{4}};
static uint8_t data[SIZE + 2], stored[2 * SIZE], decoded[SIZE];
static uint64_t seed;

static unsigned next_random(void)
{
    seed = seed * 6364136223846793005U + 1442695040888963407U;
    return (unsigned)(seed >> 40);
}

static unsigned next_number(enum sample sample, unsigned position)
{
    const unsigned random = next_random();
    const unsigned smaller = (unsigned)__builtin_ctz(next_random() | 1U << 10);

    switch (sample) {
    case BF16:
        return (random & 0x807f) | (122 - smaller) << 7;
    case FP16:
        return (random & 0x83ff) | (12 - smaller) << 10;
    case FP16_OF_BF16:
        return (random & 0x83f8) | (12 - smaller) << 10;
    case INT8:
        return (random & 0x7f7f) + (next_random() & 0x7f7f);
    case REPEATED:
        return position < 3000 ? random
                               : data[position - 3000] | (unsigned)data[position - 2999] << 8;
    case TEXT:
        return 0x6161 + (random & 0x0303);
    case CONSTANT:
        return 0x3f80;
    case RARE:
        return position % 32 ? 7 : random;
    default:
        return random;
    }
}

static void fill_data(enum sample sample)
{
    for (unsigned i = 0; i < sizeof data; i += 2) {
        const unsigned number = next_number(sample, i);

        data[i] = (uint8_t)number;
        data[i + 1] = (uint8_t)(number >> 8);
    }
}

/* Leaves the result in `stored`, and checks that it decodes. */
static struct chunk encode_chunk(struct chunk_coder *coder, enum compression method,
                                 const uint8_t *bytes, uint32_t length)
{
    struct chunk chunk = {.length = length, .digest = chunk_coder_digest(coder, bytes, length)};
    const void *result = NULL;

    assert_int_equal(chunk_encode(coder, method, bytes, &chunk, &result), 0);
    assert_true(chunk.form == CHUNK_PLAIN || chunk_encoded_length(&chunk) < length);
    memcpy(stored, result, chunk.stored);
    assert_int_equal(chunk_decode(coder, &chunk, stored, decoded, true), 0);
    assert_memory_equal(decoded, bytes, length);
    return chunk;
}

static void test_chunks_come_back(void **state)
{
    CLEANUP(free_chunk_coder) struct chunk_coder *open = chunk_coder_new(NULL);
    CLEANUP(free_chunk_coder) struct chunk_coder *secret = chunk_coder_new(&key);

    (void)state;
    seed = 1;
    for (enum sample sample = 0; sample < SAMPLES; sample++) {
        fill_data(sample);
        for (unsigned i = 0; i < 128; i++)
            encode_chunk(i & 4 ? open : secret, i % 4, data + (i >> 3 & 1),
                         1 + next_random() % (SIZE >> i / 16 * 2));
    }
}

static void test_auto_chooses_by_contents(void **state)
{
    static const struct {
        uint8_t form, percent;
    } expected[SAMPLES] = {[BF16] = {CHUNK_FLOATS, 63},
                           [FP16] = {CHUNK_FLOATS, 82},
                           [FP16_OF_BF16] = {CHUNK_FLOATS, 63},
                           [RANDOM] = {CHUNK_PLAIN, 100},
                           [INT8] = {CHUNK_PLAIN, 100},
                           [REPEATED] = {CHUNK_LZ4, 10},
                           [TEXT] = {CHUNK_ZSTD, 40},
                           [CONSTANT] = {CHUNK_LZ4, 1},
                           [RARE] = {CHUNK_LZ4, 25}};
    CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(NULL);

    (void)state;
    seed = 2;
    for (unsigned i = 0; i < 2 * SAMPLES; i++) {
        struct chunk chunk;

        fill_data(i / 2);
        chunk = encode_chunk(coder, COMPRESSION_AUTO, data + i % 2, SIZE);
        assert_int_equal(chunk.form, expected[i / 2].form);
        assert_in_range(chunk.stored * 100 / SIZE, 0, expected[i / 2].percent);
    }
}

static void test_a_slow_link_is_worth_the_denser_codec(void **state)
{
    CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(NULL);

    (void)state;
    seed = 4;
    for (enum sample sample = 0; sample < SAMPLES; sample++) {
        struct chunk usual, dense;

        fill_data(sample);
        usual = encode_chunk(coder, COMPRESSION_AUTO, data, SIZE);
        dense = encode_chunk(coder, COMPRESSION_AUTO_DENSE, data, SIZE);
        assert_in_range(dense.stored, 1, usual.stored);
        if (sample == RARE)
            assert_in_range(dense.stored, 1, usual.stored * 3 / 4);
    }
}

static void expect_digest(const void *bytes, size_t length, const char *expected)
{
    const struct sha256 digest = sha256_of(bytes, length);
    const struct sha256_hex hex = sha256_to_hex(&digest);

    assert_string_equal(hex.text, expected);
}

/* Stored snapshots depend on these bytes. */
static void test_bytes_stay_the_same(void **state)
{
    CLEANUP(free_chunk_coder) struct chunk_coder *open = chunk_coder_new(NULL);
    CLEANUP(free_chunk_coder) struct chunk_coder *secret = chunk_coder_new(&key);

    (void)state;
    seed = 4;
    fill_data(BF16);
    expect_digest(stored, encode_chunk(open, COMPRESSION_AUTO, data, SMALL).stored,
                  "04609a6c1af7f7f63e3fb72930490df07c906677118af82f8fc3350b5d29c605");
    fill_data(FP16_OF_BF16);
    expect_digest(stored, encode_chunk(secret, COMPRESSION_AUTO, data + 1, SIZE).stored,
                  "7c9fcf5a777863b50bf9f2874e6b208b5dd15b4caf6d9f060067ce613c2aac40");
    cipher_encrypt_object(&key, "label", "text", 4, stored);
    expect_digest(stored, 4 + CIPHER_OVERHEAD_BYTES,
                  "9562828ef9bba05dd13fbd4767d8e1adfccecccf5f8d962bd153b22ff97368f2");
}

static void test_each_altered_byte_is_refused(void **state)
{
    (void)state;
    seed = 5;
    fill_data(BF16);
    for (unsigned i = 0; i < 4; i++) {
        CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(i & 1 ? &key : NULL);
        const struct chunk chunk =
            encode_chunk(coder, i & 2 ? COMPRESSION_AUTO : COMPRESSION_NONE, data, SMALL);

        assert_int_equal(chunk.form, i & 2 ? CHUNK_FLOATS : CHUNK_PLAIN);
        for (size_t at = 0; at < chunk.stored; at++) {
            const uint8_t change = (uint8_t)(1 + next_random() % 255);

            stored[at] ^= change;
            /* The cipher needs no digest for it. */
            assert_int_equal(chunk_decode(coder, &chunk, stored, decoded, !chunk.cipher), -EBADMSG);
            stored[at] ^= change;
        }
    }
}

static void test_ciphertext_is_bound_to_key_and_chunk(void **state)
{
    CLEANUP(free_chunk_coder) struct chunk_coder *open = chunk_coder_new(NULL);
    CLEANUP(free_chunk_coder) struct chunk_coder *secret = chunk_coder_new(&key);
    CLEANUP(free_chunk_coder) struct chunk_coder *other = chunk_coder_new(&other_key);
    struct chunk chunk;

    (void)state;
    fill_data(TEXT);
    chunk = encode_chunk(open, COMPRESSION_NONE, data, SMALL);
    assert_int_equal(chunk_decode(secret, &chunk, stored, decoded, false), -EBADMSG);
    chunk = encode_chunk(secret, COMPRESSION_NONE, data, SMALL);
    assert_null(memmem(stored, chunk.stored, data, 16));
    assert_int_equal(chunk_decode(open, &chunk, stored, decoded, false), -EBADMSG);
    assert_int_equal(chunk_decode(other, &chunk, stored, decoded, false), -EBADMSG);
    chunk.digest.bytes[31] ^= 1;
    assert_int_equal(chunk_decode(secret, &chunk, stored, decoded, false), -EBADMSG);

    cipher_encrypt_object(&key, "a", data, 9, stored);
    assert_int_equal(cipher_decrypt_object(&key, "a", stored, 37, decoded), 0);
    assert_memory_equal(decoded, data, 9);
    assert_int_equal(cipher_decrypt_object(&key, "b", stored, 37, decoded), -EBADMSG);
    assert_int_equal(cipher_decrypt_object(&other_key, "a", stored, 37, decoded), -EBADMSG);
    for (size_t length = 0; length < 37; length++)
        assert_int_equal(cipher_decrypt_object(&key, "a", stored, length, decoded), -EBADMSG);
}

/* As if two versions of a library had compressed one chunk. */
static void test_other_encoded_bytes_get_another_nonce(void **state)
{
    CLEANUP(free_cipher) struct cipher *cipher = cipher_new(&key);
    const struct chunk chunk = {
        .length = 100, .stored = 3 + CIPHER_OVERHEAD_BYTES, .form = CHUNK_ZSTD};

    (void)state;
    memcpy(stored + CIPHER_NONCE_BYTES, "one", sizeof "one");
    memcpy(decoded + CIPHER_NONCE_BYTES, "two", sizeof "two");
    cipher_encrypt_chunks(cipher, &chunk, 1, stored);
    cipher_encrypt_chunks(cipher, &chunk, 1, decoded);
    assert_memory_not_equal(stored, decoded, CIPHER_NONCE_BYTES);
}

/* The digest of a single chunk comes from libcrypto's HMAC. */
static void test_a_batch_gets_the_digests_and_bytes_of_single_chunks(void **state)
{
    enum { COUNT = 140 };
    CLEANUP(free_chunk_coder) struct chunk_coder *batch = chunk_coder_new(&key);
    CLEANUP(free_chunk_coder) struct chunk_coder *single = chunk_coder_new(&key);
    struct sha256_text texts[COUNT];
    const char *bytes;
    size_t length;

    (void)state;
    fill_data(TEXT);
    for (size_t i = 0; i < COUNT; i++)
        texts[i] = (struct sha256_text){.data = data + i, .length = i % 20 ? i : 3000 + i};
    chunk_coder_digest_each(batch, texts, COUNT);
    for (size_t i = 0; i < COUNT; i++) {
        struct chunk chunk = {.length = (uint32_t)texts[i].length, .digest = texts[i].digest};

        assert_int_equal(chunk_coder_queue(batch, COMPRESSION_ZSTD, data + i, &chunk), 0);
    }
    bytes = chunk_coder_flush(batch, &length);
    for (size_t i = 0; i < COUNT; i++) {
        const struct chunk chunk =
            encode_chunk(single, COMPRESSION_ZSTD, data + i, (uint32_t)texts[i].length);

        assert_true(sha256_equal(&chunk.digest, &texts[i].digest));
        assert_memory_equal(bytes, stored, chunk.stored);
        bytes += chunk.stored;
        length -= chunk.stored;
    }
    assert_int_equal(length, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_chunks_come_back),
        cmocka_unit_test(test_auto_chooses_by_contents),
        cmocka_unit_test(test_a_slow_link_is_worth_the_denser_codec),
        cmocka_unit_test(test_bytes_stay_the_same),
        cmocka_unit_test(test_each_altered_byte_is_refused),
        cmocka_unit_test(test_ciphertext_is_bound_to_key_and_chunk),
        cmocka_unit_test(test_other_encoded_bytes_get_another_nonce),
        cmocka_unit_test(test_a_batch_gets_the_digests_and_bytes_of_single_chunks),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
