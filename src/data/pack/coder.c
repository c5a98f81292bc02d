/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/coder.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/copy/contents.h"
#include "data/copy/floats.h"

/* The queue has so much for each lane that computes nonces. Chunks differ in their lengths. */
enum { QUEUED_LANE_BYTES = 256 << 10 };

struct coder_buffer {
    char *bytes;
    size_t size;
};

struct chunk_coder {
    struct cipher *cipher;       /* with a key */
    struct sha256_state *sha256; /* without one */
    struct compressor compressor;
    struct coder_buffer floats; /* for floats_encode() */
    struct coder_buffer crypt;  /* what was encrypted or decrypted last */
    struct chunk *queued;       /* their bytes are in `crypt`, and not encrypted yet */
    size_t queued_count, queued_bytes;
};

struct chunk_coder *chunk_coder_new(const struct data_key *key)
{
    struct chunk_coder *coder = allocate(sizeof *coder);

    if (key)
        coder->cipher = cipher_new(key);
    else
        coder->sha256 = sha256_begin();
    return coder;
}

void chunk_coder_free(struct chunk_coder *coder)
{
    if (!coder)
        return;
    cipher_free(coder->cipher);
    sha256_free(coder->sha256);
    compressor_done(&coder->compressor);
    free(coder->floats.bytes);
    free(coder->crypt.bytes);
    free(coder->queued);
    free(coder);
}

struct sha256 chunk_coder_digest(struct chunk_coder *coder, const void *data, size_t length)
{
    if (coder->cipher)
        return cipher_digest_chunk(coder->cipher, data, length);
    sha256_update(coder->sha256, data, length);
    return sha256_finish(coder->sha256);
}

void chunk_coder_digest_each(struct chunk_coder *coder, struct sha256_text *texts, size_t count)
{
    if (coder->cipher)
        cipher_digest_chunks(coder->cipher, texts, count);
    else
        sha256_of_each(texts, count);
}

static int reserve_buffer(struct coder_buffer *buffer, size_t size)
{
    if (buffer->size < size) {
        free(buffer->bytes);
        buffer->bytes = malloc(size);
        buffer->size = buffer->bytes ? size : 0;
    }
    return buffer->bytes ? 0 : -ENOMEM;
}

/* If the chunk shrinks, this and the next two set its form and stored length, and point `bytes` to
 * the result. */
static int try_floats(struct chunk_coder *coder, unsigned layout, struct chunk *chunk,
                      const void **bytes)
{
    const void *encoded;
    size_t length = 0;
    int r = reserve_buffer(&coder->floats, floats_buffer_size(chunk->length));

    if (r < 0)
        return r;
    encoded =
        floats_encode(floats_best(), layout, *bytes, chunk->length, coder->floats.bytes, &length);
    if (length >= chunk->length - chunk->length / 16)
        return 0;
    chunk->form = CHUNK_FLOATS;
    chunk->stored = (uint32_t)length;
    *bytes = encoded;
    return 0;
}

static int try_library(struct chunk_coder *coder, enum compression method, struct chunk *chunk,
                       const void **bytes)
{
    size_t length = 0;
    int r = compressor_pack(&coder->compressor, method, *bytes, chunk->length, &length);

    if (r < 0 || length == 0 || length >= chunk->length)
        return r;
    chunk->form = method == COMPRESSION_LZ4 ? CHUNK_LZ4 : CHUNK_ZSTD;
    chunk->stored = (uint32_t)length;
    *bytes = coder->compressor.output;
    return 0;
}

static int try_compression(struct chunk_coder *coder, enum compression method, struct chunk *chunk,
                           const void **bytes)
{
    const void *plain = *bytes;
    struct contents contents;
    int r;

    if (method == COMPRESSION_NONE)
        return 0;
    if (method < COMPRESSION_AUTO)
        return try_library(coder, method, chunk, bytes);
    contents = contents_classify(*bytes, chunk->length);
    if (contents.kind == CONTENTS_FLOATS)
        return try_floats(coder, contents.layout, chunk, bytes);
    if (contents.kind != CONTENTS_FLAT && method == COMPRESSION_AUTO_DENSE)
        return try_library(coder, COMPRESSION_ZSTD, chunk, bytes);
    /* A sample can't show repetitions. LZ4 finds them, and skips quickly over other bytes. */
    r = try_library(coder, COMPRESSION_LZ4, chunk, bytes);
    /* It decodes heaps three times as fast as Zstandard, which would save only a tenth more. */
    if (r < 0 || contents.kind == CONTENTS_FLAT || chunk->stored <= chunk->length / 2)
        return r;
    chunk->form = CHUNK_PLAIN;
    chunk->stored = chunk->length;
    *bytes = plain;
    return try_library(coder, COMPRESSION_ZSTD, chunk, bytes);
}

static int compress_chunk(struct chunk_coder *coder, enum compression compression,
                          struct chunk *chunk, const void **bytes)
{
    chunk->form = CHUNK_PLAIN;
    chunk->cipher = CHUNK_CIPHER_NONE;
    chunk->stored = chunk->length;
    return try_compression(coder, compression, chunk, bytes);
}

int chunk_coder_queue(struct chunk_coder *coder, enum compression compression, const void *data,
                      struct chunk *chunk)
{
    const size_t full = (size_t)sha256_lanes() * QUEUED_LANE_BYTES;

    /* The buffer always gets the same size, so it does not move. Only what is used takes memory. */
    if (compress_chunk(coder, compression, chunk, &data) < 0 ||
        reserve_buffer(&coder->crypt, full + CHUNK_BYTES_MAXIMUM + CIPHER_OVERHEAD_BYTES) < 0 ||
        ARRAY_GROW(coder->queued, coder->queued_count) < 0)
        return -ENOMEM;
    memcpy(coder->crypt.bytes + coder->queued_bytes + CIPHER_NONCE_BYTES, data, chunk->stored);
    chunk->cipher = CHUNK_CIPHER_AES_GCM;
    chunk->stored += CIPHER_OVERHEAD_BYTES;
    coder->queued[coder->queued_count++] = *chunk;
    coder->queued_bytes += chunk->stored;
    return coder->queued_bytes >= full;
}

const void *chunk_coder_flush(struct chunk_coder *coder, size_t *ret_length)
{
    cipher_encrypt_chunks(coder->cipher, coder->queued, coder->queued_count, coder->crypt.bytes);
    *ret_length = coder->queued_bytes;
    free(STEAL_PTR(coder->queued));
    coder->queued_count = coder->queued_bytes = 0;
    return coder->crypt.bytes;
}

int chunk_encode(struct chunk_coder *coder, enum compression compression, const void *data,
                 struct chunk *chunk, const void **ret_stored)
{
    int r = coder->cipher ? chunk_coder_queue(coder, compression, data, chunk)
                          : compress_chunk(coder, compression, chunk, &data);

    if (r < 0)
        return r;
    *ret_stored = coder->cipher ? chunk_coder_flush(coder, &(size_t){0}) : data;
    return 0;
}

static int decode_plain(struct chunk_coder *coder, const struct chunk *chunk, const void *stored,
                        void *data)
{
    if (chunk_encoded_length(chunk) != chunk->length)
        return -EBADMSG;
    if (coder->cipher)
        return cipher_decrypt_chunk(coder->cipher, chunk, stored, data);
    if (data != stored)
        memcpy(data, stored, chunk->length);
    return 0;
}

static int decode_compressed(struct chunk_coder *coder, const struct chunk *chunk,
                             const void *stored, void *data)
{
    const size_t length = chunk_encoded_length(chunk);

    if (length == 0)
        return -EBADMSG;
    if (coder->cipher) {
        int r = reserve_buffer(&coder->crypt, length);

        if (r == 0)
            r = cipher_decrypt_chunk(coder->cipher, chunk, stored, coder->crypt.bytes);
        if (r < 0)
            return r;
        stored = coder->crypt.bytes;
    }
    if (chunk->form == CHUNK_FLOATS)
        return floats_decode(floats_best(), stored, length, data, chunk->length);
    return compressor_unpack(&coder->compressor,
                             chunk->form == CHUNK_LZ4 ? COMPRESSION_LZ4 : COMPRESSION_ZSTD, stored,
                             length, data, chunk->length);
}

int chunk_decode(struct chunk_coder *coder, const struct chunk *chunk, const void *stored,
                 void *data, bool check)
{
    struct sha256 digest;
    int r;

    if (chunk->form == CHUNK_ZERO) {
        memset(data, 0, chunk->length);
        return 0;
    }
    if (chunk->cipher != (coder->cipher ? CHUNK_CIPHER_AES_GCM : CHUNK_CIPHER_NONE))
        return -EBADMSG;
    r = chunk->form == CHUNK_PLAIN ? decode_plain(coder, chunk, stored, data)
                                   : decode_compressed(coder, chunk, stored, data);
    if (r < 0 || !check)
        return r;
    digest = chunk_coder_digest(coder, data, chunk->length);
    return sha256_equal(&digest, &chunk->digest) ? 0 : -EBADMSG;
}
