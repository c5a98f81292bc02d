/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/sha256.h"

#include <errno.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#if COPY_WIDE
#include <cpuid.h>
#endif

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

#if COPY_WIDE
enum { LANES_MINIMUM = 3 }; /* with fewer texts, libcrypto is as fast */

static const struct sha256_kernels *lanes_kernels; /* NULL: libcrypto is faster */

static void choose_lanes_kernels(void)
{
    unsigned features = 0, unused;

    if (__builtin_cpu_supports("avx2") &&
        __get_cpuid_count(7, 0, &unused, &features, &unused, &unused) && !(features & bit_SHA))
        lanes_kernels = sha256_kernels_for(vectors_widest());
}
#endif

int sha256_of_each_read(struct sha256_text *texts, size_t count, sha256_reader *reader,
                        void *context)
{
    CLEANUP(free_sha256) struct sha256_state *state = NULL;

#if COPY_WIDE
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, choose_lanes_kernels);
    if (lanes_kernels && count >= LANES_MINIMUM)
        return sha256_in_lanes(lanes_kernels, texts, count, reader, context);
#endif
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
