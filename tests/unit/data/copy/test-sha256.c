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
#include <sys/wait.h>
#include <unistd.h>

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

/* Without `kernel`, in the way that this processor gets. */
static int hash_sample(sha256_kernel *kernel, struct sample *sample, bool in_pieces)
{
    sha256_reader *reader = in_pieces ? read_random_piece : NULL;

    for (size_t i = 0; in_pieces && i < sample->count; i++)
        sample->texts[i] = (struct sha256_text){.length = sample->lengths[i] / 2};
    if (kernel)
        return sha256_in_lanes(kernel, sample->texts, sample->count, reader, sample);
    if (in_pieces)
        return sha256_of_each_read(sample->texts, sample->count, reader, sample);
    sha256_of_each(sample->texts, sample->count);
    return 0;
}

static void compare_with_libcrypto(sha256_kernel *kernel, bool in_pieces)
{
    struct sample sample = {.seed = 1, .failing = SIZE_MAX};

    for (size_t count = 0; count <= TEXTS; count++) {
        make_sample(&sample, count);
        assert_int_equal(hash_sample(kernel, &sample, in_pieces), 0);
        for (size_t i = 0; i < count; i++) {
            const struct sha256 expected = sha256_of(sample.bytes[i] + 1, sample.lengths[i]);

            assert_memory_equal(sample.texts[i].digest.bytes, expected.bytes, SHA256_BYTES);
        }
        free_sample(&sample);
    }
}

static void check_way(sha256_kernel *kernel)
{
    struct sample sample = {.seed = 2};

    compare_with_libcrypto(kernel, false);
    compare_with_libcrypto(kernel, true);
    for (size_t count = 1; count <= TEXTS; count += 3) {
        make_sample(&sample, count);
        sample.failing = count / 2;
        assert_int_equal(hash_sample(kernel, &sample, true), -EIO);
        free_sample(&sample);
    }
}

static void the_way_that_this_processor_gets(void **state)
{
    (void)state;
    check_way(NULL);
}

static void skip_without(enum vectors vectors)
{
    if (vectors > vectors_widest()) {
        print_message("This processor lacks these instructions\n");
        skip();
    }
}

static void the_kernel_for_avx2(void **state)
{
    (void)state;
    skip_without(VECTORS_AVX2);
    check_way(sha256_kernel_for(VECTORS_AVX2));
}

static void the_kernel_for_avx512(void **state)
{
    (void)state;
    skip_without(VECTORS_AVX512);
    check_way(sha256_kernel_for(VECTORS_AVX512));
}

/* libcrypto reads the variable only once, so another process has to answer. */
static int count_lanes_with(const char *features)
{
    int status = 0;
    const pid_t child = fork();

    if (child == 0) {
        if (setenv("OPENSSL_ia32cap", features, 1) == 0)
            execl("/proc/self/exe", "test-sha256", "--lanes", NULL);
        _exit(127);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void the_choice_follows_the_features_that_libcrypto_uses(void **state)
{
    (void)state;
    skip_without(VECTORS_AVX2);
    assert_int_equal(count_lanes_with(":~0x20000000"), SHA256_LANES); /* without SHA */
    assert_int_equal(count_lanes_with(":0x20000020"), 1);             /* SHA and AVX2 */
    assert_int_equal(count_lanes_with(":~0x20000020"), 1);            /* neither */
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_way_that_this_processor_gets),
        cmocka_unit_test(the_kernel_for_avx2),
        cmocka_unit_test(the_kernel_for_avx512),
        cmocka_unit_test(the_choice_follows_the_features_that_libcrypto_uses),
    };

    if (argc == 2 && strcmp(argv[1], "--lanes") == 0)
        return (int)sha256_lanes();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
