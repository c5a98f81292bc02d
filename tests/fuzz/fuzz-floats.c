/* SPDX-License-Identifier: Apache-2.0 */
/* Two bytes of length, and any bytes as encoded floats: all kernels refuse them or give the same
 * numbers. As numbers, any bytes are encoded alike by all kernels, and come back. */
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/copy/contents.h"
#include "data/copy/floats.h"
#include "fuzz.h"

static void check_decoding(const struct floats_kernel *kernel, const uint8_t *encoded, size_t size,
                           size_t length)
{
    CLEANUP(free_ptr) void *first = allocate(length);
    CLEANUP(free_ptr) void *second = allocate(length);
    const int r = floats_decode(&floats_portable, encoded, size, first, length);

    must(floats_decode(kernel, encoded, size, second, length) == r);
    must(r == -EBADMSG || (r == 0 && memcmp(first, second, length) == 0));
}

static void check_encoding(const struct floats_kernel *kernel, const uint8_t *data, size_t size,
                           unsigned layout)
{
    CLEANUP(free_ptr) void *first = allocate(floats_buffer_size(size));
    CLEANUP(free_ptr) void *second = allocate(floats_buffer_size(size));
    CLEANUP(free_ptr) void *again = allocate(size);
    size_t length = 0, other_length = 0;
    const void *encoded = floats_encode(&floats_portable, layout, data, size, first, &length);
    const void *other = floats_encode(kernel, layout, data, size, second, &other_length);

    must(length == other_length && memcmp(encoded, other, length) == 0);
    must(floats_decode(kernel, encoded, length, again, size) == 0);
    must(memcmp(again, data, size) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    must(contents_classify(data, size).layout < FLOATS_LAYOUT_COUNT);
    for (enum vectors vectors = VECTORS_PORTABLE; vectors <= vectors_widest(); vectors++) {
        const struct floats_kernel *kernel = floats_kernel_for(vectors);

        if (size >= 2)
            check_decoding(kernel, data + 2, size - 2, 1 + (data[0] | (size_t)data[1] << 8));
        if (size >= FLOATS_BYTES_MINIMUM)
            check_encoding(kernel, data, size, data[0] % FLOATS_LAYOUT_COUNT);
    }
    return 0;
}
