/* SPDX-License-Identifier: Apache-2.0 */
/* The digests of several texts at once are those of libcrypto. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "data/copy/sha256-lanes.h"
#include "fixture.h"

enum { TEXTS = 40, EDGE_LENGTHS = 200, LONGEST = 20000 };

/* Each text and each piece has memory of its own, so that a sanitizer sees a read beyond it. */
struct sample {
    struct sha256_text texts[TEXTS];
    unsigned char *bytes[TEXTS], *pieces[TEXTS];
    size_t lengths[TEXTS], offsets[TEXTS];
    size_t count, failing; /* the reader fails at the end of the text with that number */
    unsigned seed;
    size_t made;
};

/* The first samples have each length around the ends of blocks. */
static void make_sample(struct sample *sample, size_t count)
{
    sample->count = count;
    for (size_t i = 0; i < count; i++, sample->made++) {
        const size_t length =
            sample->made < EDGE_LENGTHS ? sample->made : (size_t)rand_r(&sample->seed) % LONGEST;

        sample->bytes[i] = malloc(length + 1);
        assert_non_null(sample->bytes[i]);
        fixture_fill(sample->bytes[i], length + 1, sample->made + 1);
        sample->texts[i] = (struct sha256_text){.data = sample->bytes[i] + 1, .length = length};
        sample->lengths[i] = length;
        sample->offsets[i] = 0;
    }
}

static void free_sample(struct sample *sample)
{
    for (size_t i = 0; i < sample->count; i++) {
        free(sample->bytes[i]);
        free(STEAL_PTR(sample->pieces[i]));
    }
}

static ssize_t read_random_piece(void *context, size_t number, const void **ret_piece)
{
    static const size_t longest[] = {3, 64, 200, 5000};
    struct sample *sample = context;
    const size_t most = longest[rand_r(&sample->seed) % 4];
    const size_t wanted = number % 5 ? 1 + (size_t)rand_r(&sample->seed) % most : 128;
    size_t length;

    assert_in_range(sample->offsets[number], 0, sample->lengths[number]);
    length = MIN(wanted, sample->lengths[number] - sample->offsets[number]);
    free(STEAL_PTR(sample->pieces[number]));
    if (length == 0) {
        sample->offsets[number]++; /* no call may follow */
        return number == sample->failing ? -EIO : 0;
    }
    sample->pieces[number] = malloc(length);
    assert_non_null(sample->pieces[number]);
    *ret_piece =
        memcpy(sample->pieces[number], sample->bytes[number] + 1 + sample->offsets[number], length);
    sample->offsets[number] += length;
    return (ssize_t)length;
}

/* Without `kernels`, in the way that this processor gets. */
static int hash_sample(const struct sha256_kernels *kernels, struct sample *sample, bool in_pieces)
{
    sha256_reader *reader = in_pieces ? read_random_piece : NULL;

    for (size_t i = 0; in_pieces && i < sample->count; i++)
        sample->texts[i] = (struct sha256_text){.length = sample->lengths[i] / 2};
    if (kernels)
        return sha256_in_lanes(kernels, sample->texts, sample->count, reader, sample);
    if (in_pieces)
        return sha256_of_each_read(sample->texts, sample->count, reader, sample);
    sha256_of_each(sample->texts, sample->count);
    return 0;
}

static void compare_with_libcrypto(const struct sha256_kernels *kernels, bool in_pieces)
{
    struct sample sample = {.seed = 1, .failing = SIZE_MAX};

    for (size_t count = 0; count <= TEXTS; count++) {
        make_sample(&sample, count);
        assert_int_equal(hash_sample(kernels, &sample, in_pieces), 0);
        for (size_t i = 0; i < count; i++) {
            const struct sha256 expected = sha256_of(sample.bytes[i] + 1, sample.lengths[i]);

            assert_memory_equal(sample.texts[i].digest.bytes, expected.bytes, SHA256_BYTES);
        }
        free_sample(&sample);
    }
}

static void check_way(const struct sha256_kernels *kernels)
{
    struct sample sample = {.seed = 2};

    compare_with_libcrypto(kernels, false);
    compare_with_libcrypto(kernels, true);
    for (size_t count = 1; count <= TEXTS; count += 3) {
        make_sample(&sample, count);
        sample.failing = count / 2;
        assert_int_equal(hash_sample(kernels, &sample, true), -EIO);
        free_sample(&sample);
    }
}

static void the_way_that_this_processor_gets(void **state)
{
    (void)state;
    check_way(NULL);
}

static void check_or_skip(enum vectors vectors)
{
    if (vectors > vectors_widest()) {
        print_message("This processor lacks these instructions\n");
        skip();
    }
    check_way(sha256_kernels_for(vectors));
}

static void the_kernel_for_avx2(void **state)
{
    (void)state;
    check_or_skip(VECTORS_AVX2);
}

static void the_kernels_for_avx512(void **state)
{
    (void)state;
    check_or_skip(VECTORS_AVX512);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_way_that_this_processor_gets),
        cmocka_unit_test(the_kernel_for_avx2),
        cmocka_unit_test(the_kernels_for_avx512),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
