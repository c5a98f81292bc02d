/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/sha256-lanes.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

static const uint32_t first_state[SHA256_STATE_LENGTH] = {
    0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};

sha256_kernel *sha256_kernel_for(enum vectors vectors)
{
#if COPY_WIDE
    if (vectors != VECTORS_PORTABLE)
        return vectors == VECTORS_AVX512 ? sha256_compress_avx512 : sha256_compress_avx2;
#endif
    (void)vectors;
    return NULL;
}

struct sha256_lane {
    struct sha256_text *text;
    const unsigned char *piece; /* its bytes that are not yet in `joint` or hashed */
    size_t left;
    uint64_t total; /* of all pieces so far */
    /* Blocks that lie in no one piece, or have the padding. They come before `piece`. */
    unsigned char joint[2 * SHA256_BLOCK_BYTES];
    size_t joint_start, joint_end;
    bool padded;
};

struct sha256_lanes {
    uint32_t state[SHA256_STATE_LENGTH][SHA256_LANES];
    struct sha256_lane each[SHA256_LANES];
    size_t used; /* always the first ones */
    struct sha256_text *texts;
    sha256_reader *reader;
    void *context;
};

static void begin_lane(struct sha256_lanes *lanes, struct sha256_text *text)
{
    const size_t length = lanes->reader ? 0 : text->length;

    for (size_t i = 0; i < SHA256_STATE_LENGTH; i++)
        lanes->state[i][lanes->used] = first_state[i];
    lanes->each[lanes->used++] =
        (struct sha256_lane){.text = text, .piece = text->data, .left = length, .total = length};
}

/* The last lane in use takes its position. */
static void end_lane(struct sha256_lanes *lanes, size_t number)
{
    lanes->used--;
    for (size_t i = 0; i < SHA256_STATE_LENGTH; i++) {
        const uint32_t word = htobe32(lanes->state[i][number]);

        memcpy(lanes->each[number].text->digest.bytes + i * sizeof word, &word, sizeof word);
        lanes->state[i][number] = lanes->state[i][lanes->used];
    }
    lanes->each[number] = lanes->each[lanes->used];
}

static void pad_lane(struct sha256_lane *lane)
{
    const uint64_t bits = htobe64(lane->total * 8);

    memset(lane->joint + lane->joint_end, 0, sizeof lane->joint - lane->joint_end);
    lane->joint[lane->joint_end] = 0x80;
    lane->joint_end = roundup(lane->joint_end + 1 + sizeof bits, SHA256_BLOCK_BYTES);
    memcpy(lane->joint + lane->joint_end - sizeof bits, &bits, sizeof bits);
    lane->padded = true;
}

/* Returns how many blocks are ready at `*ret_data`. */
static size_t find_blocks(const struct sha256_lane *lane, const unsigned char **ret_data)
{
    *ret_data = lane->joint_end ? lane->joint + lane->joint_start : lane->piece;
    return (lane->joint_end ? lane->joint_end - lane->joint_start : lane->left) /
           SHA256_BLOCK_BYTES;
}

/* Makes at least one block ready. */
static int fill_lane(const struct sha256_lanes *lanes, struct sha256_lane *lane)
{
    for (const unsigned char *unused; find_blocks(lane, &unused) == 0;) {
        const size_t taken = MIN(lane->left, SHA256_BLOCK_BYTES - lane->joint_end);
        const void *piece = NULL;
        ssize_t length = 0;

        if (taken > 0) {
            memcpy(lane->joint + lane->joint_end, lane->piece, taken);
            lane->joint_end += taken;
            lane->piece += taken;
            lane->left -= taken;
            continue;
        }
        if (lanes->reader)
            length = lanes->reader(lanes->context, (size_t)(lane->text - lanes->texts), &piece);
        if (length < 0)
            return (int)length;
        if (length == 0)
            pad_lane(lane);
        lane->piece = piece;
        lane->left = (size_t)length;
        lane->total += lane->left;
    }
    return 0;
}

/* Returns whether the text has ended. */
static bool advance_lane(struct sha256_lane *lane, size_t bytes)
{
    if (lane->joint_end == 0) {
        lane->piece += bytes;
        lane->left -= bytes;
        return false;
    }
    lane->joint_start += bytes;
    if (lane->joint_start < lane->joint_end)
        return false;
    lane->joint_start = lane->joint_end = 0;
    return lane->padded;
}

/* Until one of them needs other bytes. */
static int run_lanes(sha256_kernel *kernel, struct sha256_lanes *lanes)
{
    const unsigned char *data[SHA256_LANES] = {0};
    size_t blocks = SIZE_MAX;

    for (size_t i = 0; i < lanes->used; i++) {
        const int r = fill_lane(lanes, &lanes->each[i]);
        const size_t ready = find_blocks(&lanes->each[i], &data[i]);

        if (r < 0)
            return r;
        blocks = MIN(blocks, ready);
    }
    /* A free lane has to read something. */
    for (size_t i = lanes->used; i < SHA256_LANES; i++)
        data[i] = data[0];
    kernel(lanes->state, data, blocks);
    for (size_t i = lanes->used; i-- > 0;) {
        if (advance_lane(&lanes->each[i], blocks * SHA256_BLOCK_BYTES))
            end_lane(lanes, i);
    }
    return 0;
}

static int compare_longest_first(const void *left, const void *right)
{
    const size_t a = (*(struct sha256_text *const *)left)->length;
    const size_t b = (*(struct sha256_text *const *)right)->length;

    return (a < b) - (a > b);
}

/* With the short texts last, all lanes end at about the same time. */
int sha256_in_lanes(sha256_kernel *kernel, struct sha256_text *texts, size_t count,
                    sha256_reader *reader, void *context)
{
    CLEANUP(free_ptr) struct sha256_text **order = allocate((count + 1) * sizeof(void *));
    struct sha256_lanes lanes = {.texts = texts, .reader = reader, .context = context};
    int r = 0;

    for (size_t i = 0; i < count; i++)
        order[i] = &texts[i];
    qsort((void *)order, count, sizeof(void *), compare_longest_first);
    for (size_t begun = 0; r == 0 && (begun < count || lanes.used > 0);) {
        while (begun < count && lanes.used < SHA256_LANES)
            begin_lane(&lanes, order[begun++]);
        r = run_lanes(kernel, &lanes);
    }
    return r;
}
