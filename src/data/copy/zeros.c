/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/zeros.h"

#include <string.h>

#include "data/copy/engine.h"

bool copy_is_zero(const void *data, size_t length)
{
    const unsigned char *bytes = data;
    size_t head = length < 16 ? length : 16;

    for (size_t i = 0; i < head; i++) {
        if (bytes[i])
            return false;
    }
    /* The first 16 bytes are zero. If each byte equals the one 16 bytes before it, all are.
     * memcmp(3) uses vector instructions, and is much faster than a loop. */
    return length <= 16 || memcmp(bytes, bytes + 16, length - 16) == 0;
}

size_t copy_first_run(const void *data, size_t length, bool *ret_zero)
{
    const char *bytes = data;
    size_t run = 0;

    while (run < length) {
        size_t grain = length - run < COPY_ZERO_GRAIN ? length - run : COPY_ZERO_GRAIN;
        bool zero = copy_is_zero(bytes + run, grain);

        if (run > 0 && zero != *ret_zero)
            break;
        *ret_zero = zero;
        run += grain;
    }
    return run;
}
