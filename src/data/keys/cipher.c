/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GCM fails badly if a key and a nonce are used for two different texts. Random nonces would make
 * equal packs differ, and a nonce from the chunk's digest would repeat when another setting or
 * library encodes the chunk differently. So each nonce is an HMAC of all that GCM gets with it.
 */
#include "data/keys/cipher.h"

#include <endian.h>
#include <errno.h>
#include <openssl/core_names.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/log.h"
#include "base/basic/text.h"
#include "data/keys/hmac.h"

enum { TAG_BYTES = 16, STEP_BYTES = 1 << 30 /* libcrypto counts in an int */ };

_Static_assert(CIPHER_NONCE_BYTES + TAG_BYTES == CIPHER_OVERHEAD_BYTES, "nothing else is added");
_Static_assert((int)CHUNK_CIPHER_BYTES == CIPHER_OVERHEAD_BYTES, "the table knows the overhead");

enum purpose { CHUNK_DIGEST, CHUNK_KEY, CHUNK_NONCE, OBJECT_KEY, OBJECT_NONCE, PURPOSE_COUNT };

static const char *const purpose_names[PURPOSE_COUNT] = {
    [CHUNK_DIGEST] = "stasis chunk digest", [CHUNK_KEY] = "stasis chunk key",
    [CHUNK_NONCE] = "stasis chunk nonce",   [OBJECT_KEY] = "stasis object key",
    [OBJECT_NONCE] = "stasis object nonce",
};

struct cipher {
    EVP_MAC_CTX *hmac;
    EVP_CIPHER_CTX *gcm;
    struct sha256 subkeys[PURPOSE_COUNT];
};

struct span {
    const void *data;
    size_t length;
};

/* What a text is encrypted for. */
struct binding {
    enum purpose key;
    struct span name;       /* chooses the key */
    struct span associated; /* is authenticated; begins with `name`, and shows where it ends */
};

/* The associated data of a chunk. */
struct chunk_label {
    struct sha256 digest;
    uint32_t length, form;
};

static void require_libcrypto(bool succeeded)
{
    if (succeeded)
        return;
    log_warning("libcrypto can't calculate HMAC-SHA-256 or AES-256-GCM");
    abort();
}

/* The key is passed each time, because libcrypto before 3.0.3 can't begin again without it. */
static void calculate_hmac(struct cipher *cipher, const unsigned char key[SHA256_BYTES],
                           struct span first, struct span second, struct sha256 *ret_result)
{
    size_t length;

    require_libcrypto(EVP_MAC_init(cipher->hmac, key, SHA256_BYTES, NULL) &&
                      EVP_MAC_update(cipher->hmac, first.data, first.length) &&
                      EVP_MAC_update(cipher->hmac, second.data, second.length) &&
                      EVP_MAC_final(cipher->hmac, ret_result->bytes, &length, SHA256_BYTES));
}

struct cipher *cipher_new(const struct data_key *key)
{
    char digest[] = "SHA256";
    const OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest, 0), OSSL_PARAM_END};
    struct cipher *cipher = allocate(sizeof *cipher);
    EVP_MAC *hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);

    cipher->hmac = hmac ? EVP_MAC_CTX_new(hmac) : NULL;
    EVP_MAC_free(hmac);
    cipher->gcm = EVP_CIPHER_CTX_new();
    require_libcrypto(cipher->hmac && cipher->gcm &&
                      EVP_MAC_CTX_set_params(cipher->hmac, parameters) &&
                      EVP_CipherInit_ex2(cipher->gcm, EVP_aes_256_gcm(), NULL, NULL, 1, NULL));
    /* The first block of HKDF-Expand. */
    for (size_t i = 0; i < PURPOSE_COUNT; i++)
        calculate_hmac(cipher, key->bytes,
                       (struct span){purpose_names[i], strlen(purpose_names[i])},
                       (struct span){"\1", 1}, &cipher->subkeys[i]);
    return cipher;
}

void cipher_free(struct cipher *cipher)
{
    if (!cipher)
        return;
    EVP_MAC_CTX_free(cipher->hmac);
    EVP_CIPHER_CTX_free(cipher->gcm);
    explicit_bzero(cipher, sizeof *cipher);
    free(cipher);
}

/* Everything but the tag. */
static void run_gcm(struct cipher *cipher, const struct binding *binding, bool encrypt,
                    const unsigned char *nonce, struct span input, unsigned char *output)
{
    struct sha256 key;
    int written;

    calculate_hmac(cipher, cipher->subkeys[binding->key].bytes, binding->name, (struct span){"", 0},
                   &key);
    require_libcrypto(EVP_CipherInit_ex2(cipher->gcm, NULL, key.bytes, nonce, encrypt, NULL) &&
                      EVP_CipherUpdate(cipher->gcm, NULL, &written, binding->associated.data,
                                       (int)binding->associated.length));
    explicit_bzero(&key, sizeof key);
    for (size_t done = 0; done < input.length; done += STEP_BYTES) {
        const size_t step = input.length - done < STEP_BYTES ? input.length - done : STEP_BYTES;

        require_libcrypto(EVP_CipherUpdate(cipher->gcm, output + done, &written,
                                           (const unsigned char *)input.data + done, (int)step));
    }
}

static void encrypt_text(struct cipher *cipher, const struct binding *binding,
                         const struct sha256 *nonce, struct span text, unsigned char *output)
{
    unsigned char *tag = output + CIPHER_NONCE_BYTES + text.length;
    int written;

    memcpy(output, nonce->bytes, CIPHER_NONCE_BYTES);
    run_gcm(cipher, binding, true, output, text, output + CIPHER_NONCE_BYTES);
    require_libcrypto(EVP_CipherFinal_ex(cipher->gcm, tag, &written) &&
                      EVP_CIPHER_CTX_ctrl(cipher->gcm, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, tag) > 0);
}

static int decrypt_text(struct cipher *cipher, const struct binding *binding, struct span stored,
                        unsigned char *output)
{
    const unsigned char *nonce = stored.data;
    unsigned char tag[TAG_BYTES];
    size_t length;
    int written;

    if (stored.length < CIPHER_OVERHEAD_BYTES)
        return -EBADMSG;
    length = stored.length - CIPHER_OVERHEAD_BYTES;
    memcpy(tag, nonce + CIPHER_NONCE_BYTES + length, TAG_BYTES);
    run_gcm(cipher, binding, false, nonce, (struct span){nonce + CIPHER_NONCE_BYTES, length},
            output);
    require_libcrypto(EVP_CIPHER_CTX_ctrl(cipher->gcm, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, tag) > 0);
    if (EVP_CipherFinal_ex(cipher->gcm, tag, &written) > 0)
        return 0;
    /* Altered ciphertext still gives most of the text. */
    if (length > 0)
        explicit_bzero(output, length);
    return -EBADMSG;
}

static struct binding bind_object(const char *label)
{
    const struct span name = {label, strlen(label) + 1};

    return (struct binding){OBJECT_KEY, name, name};
}

void cipher_encrypt_object(const struct data_key *key, const char *label, const void *data,
                           size_t length, void *output)
{
    CLEANUP(free_cipher) struct cipher *cipher = cipher_new(key);
    const struct binding binding = bind_object(label);
    const struct span text = {data, length};
    struct sha256 nonce;

    calculate_hmac(cipher, cipher->subkeys[OBJECT_NONCE].bytes, binding.associated, text, &nonce);
    encrypt_text(cipher, &binding, &nonce, text, output);
}

int cipher_decrypt_object(const struct data_key *key, const char *label, const void *data,
                          size_t length, void *output)
{
    CLEANUP(free_cipher) struct cipher *cipher = cipher_new(key);
    const struct binding binding = bind_object(label);

    return decrypt_text(cipher, &binding, (struct span){data, length}, output);
}

struct sha256 cipher_digest_chunk(struct cipher *cipher, const void *data, size_t length)
{
    struct sha256 digest;

    calculate_hmac(cipher, cipher->subkeys[CHUNK_DIGEST].bytes, (struct span){data, length},
                   (struct span){"", 0}, &digest);
    return digest;
}

void cipher_digest_chunks(struct cipher *cipher, struct sha256_text *texts, size_t count)
{
    hmac_of_each(&cipher->subkeys[CHUNK_DIGEST], NULL, 0, texts, count);
}

/* The result points to `label`. */
static struct binding bind_chunk(const struct chunk *chunk, struct chunk_label *label)
{
    *label = (struct chunk_label){chunk->digest, htole32(chunk->length), htole32(chunk->form)};
    return (struct binding){
        CHUNK_KEY, {&label->digest, sizeof label->digest}, {label, sizeof *label}};
}

void cipher_encrypt_chunks(struct cipher *cipher, const struct chunk *chunks, size_t count,
                           void *stored)
{
    CLEANUP(free_ptr) struct chunk_label *labels = allocate((count + 1) * sizeof *labels);
    CLEANUP(free_ptr) struct sha256_text *texts = allocate((count + 1) * sizeof *texts);
    unsigned char *next = stored;

    for (size_t i = 0; i < count; next += chunks[i++].stored) {
        (void)bind_chunk(&chunks[i], &labels[i]);
        texts[i] = (struct sha256_text){.data = next + CIPHER_NONCE_BYTES,
                                        .length = chunks[i].stored - CIPHER_OVERHEAD_BYTES};
    }
    hmac_of_each(&cipher->subkeys[CHUNK_NONCE], labels, sizeof *labels, texts, count);
    next = stored;
    for (size_t i = 0; i < count; next += chunks[i++].stored) {
        const struct binding binding = bind_chunk(&chunks[i], &labels[i]);

        encrypt_text(cipher, &binding, &texts[i].digest,
                     (struct span){texts[i].data, texts[i].length}, next);
    }
}

int cipher_decrypt_chunk(struct cipher *cipher, const struct chunk *chunk, const void *stored,
                         void *output)
{
    struct chunk_label label;
    const struct binding binding = bind_chunk(chunk, &label);

    return decrypt_text(cipher, &binding, (struct span){stored, chunk->stored}, output);
}
