/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/sha256.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/log.h"
#include "base/basic/text.h"
#include "data/copy/sha256-lanes.h"

static void require_success(bool succeeded)
{
    if (succeeded)
        return;
    log_warning("libcrypto can't calculate a SHA-256");
    abort();
}

struct sha256 sha256_of(const void *data, size_t length)
{
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();

    sha256_update(state, data, length);
    return sha256_finish(state);
}

static enum vectors lane_vectors; /* VECTORS_PORTABLE: libcrypto is faster */

/* By the features that libcrypto uses, so that the variable OPENSSL_ia32cap hides them from both.
 * Its second word has those that CPUID reports for leaf 7. A libcrypto without assembly has no
 * words. */
static void choose_lane_vectors(void)
{
    enum { AVX2_BIT = 5, SHA_BIT = 29, AVX512VL_BIT = 31 };
    const char *settings = OPENSSL_info(OPENSSL_INFO_CPU_SETTINGS);
    const char *second = settings ? strstr(settings, ":0x") : NULL;
    const uint64_t features = second ? strtoull(second + 1, NULL, 16) : ~(UINT64_C(1) << SHA_BIT);

    if (features >> SHA_BIT & 1 || !(features >> AVX2_BIT & 1))
        return;
    lane_vectors =
        MIN(vectors_widest(), features >> AVX512VL_BIT & 1 ? VECTORS_AVX512 : VECTORS_AVX2);
}

unsigned sha256_lanes(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, choose_lane_vectors);
    return lane_vectors == VECTORS_PORTABLE ? 1 : SHA256_LANES;
}

/* Lanes take at least as long as the longest text, however many of them are free. */
static bool lanes_are_faster(const struct sha256_text *texts, size_t count)
{
    /* The time of a lane for a byte, in percent of that of libcrypto. Measured on Skylake. */
    static const uint64_t percent[] = {[VECTORS_AVX2] = 240, [VECTORS_AVX512] = 130};
    uint64_t sum = 0, longest = 0;

    if (count < 2 || sha256_lanes() == 1)
        return false;
    for (size_t i = 0; i < count; i++) {
        sum += texts[i].length;
        longest = MAX(longest, texts[i].length);
    }
    return longest * percent[lane_vectors] <= sum * 100;
}

int sha256_of_each_read(struct sha256_text *texts, size_t count, sha256_reader *reader,
                        void *context)
{
    CLEANUP(free_sha256) struct sha256_state *state = NULL;

    if (lanes_are_faster(texts, count))
        return sha256_in_lanes(sha256_kernel_for(lane_vectors), texts, count, reader, context);
    state = sha256_begin();
    for (size_t i = 0; i < count; i++) {
        const void *piece = NULL;
        ssize_t length = 0;

        if (!reader)
            sha256_update(state, texts[i].data, texts[i].length);
        while (reader && (length = reader(context, i, &piece)) > 0)
            sha256_update(state, piece, (size_t)length);
        if (length < 0)
            return (int)length;
        texts[i].digest = sha256_finish(state);
    }
    return 0;
}

void sha256_of_each(struct sha256_text *texts, size_t count)
{
    (void)sha256_of_each_read(texts, count, NULL, NULL);
}

struct sha256_state *sha256_begin(void)
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();

    require_success(context && EVP_DigestInit_ex(context, EVP_sha256(), NULL));
    return (struct sha256_state *)context;
}

void sha256_update(struct sha256_state *state, const void *data, size_t length)
{
    require_success(EVP_DigestUpdate((EVP_MD_CTX *)state, data, length));
}

struct sha256 sha256_finish(struct sha256_state *state)
{
    EVP_MD_CTX *context = (EVP_MD_CTX *)state;
    struct sha256 digest;

    require_success(EVP_DigestFinal_ex(context, digest.bytes, NULL) &&
                    EVP_DigestInit_ex(context, NULL, NULL));
    return digest;
}

void sha256_free(struct sha256_state *state)
{
    EVP_MD_CTX_free((EVP_MD_CTX *)state);
}

bool sha256_equal(const struct sha256 *a, const struct sha256 *b)
{
    return memcmp(a->bytes, b->bytes, SHA256_BYTES) == 0;
}

struct sha256_hex sha256_to_hex(const struct sha256 *digest)
{
    static const char digits[] = "0123456789abcdef";
    struct sha256_hex hex = {{0}};

    for (size_t i = 0; i < SHA256_BYTES; i++) {
        hex.text[2 * i] = digits[digest->bytes[i] >> 4];
        hex.text[2 * i + 1] = digits[digest->bytes[i] & 15];
    }
    return hex;
}

int sha256_from_hex(const char *text, struct sha256 *ret_digest)
{
    if (!text || strspn(text, "0123456789abcdef") != SHA256_HEX_LENGTH || text[SHA256_HEX_LENGTH])
        return -EINVAL;
    for (size_t i = 0; i < SHA256_BYTES; i++)
        ret_digest->bytes[i] =
            (unsigned char)(text_hex_digit(text[2 * i]) * 16 + text_hex_digit(text[2 * i + 1]));
    return 0;
}
