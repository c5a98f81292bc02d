/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A codec for arrays of bf16 and fp16 (docs/internals/snapshot-format.md). Weights don't repeat and
 * their mantissas are random, but they have few different exponents. So each number is split into a
 * symbol with the exponent, which is coded with rANS, and a rest, which is stored as it is.
 * Any bytes survive it, but only such arrays shrink.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "data/copy/vectors.h"

enum { FLOATS_BYTES_MINIMUM = 129, FLOATS_BYTES_MAXIMUM = 1 << 30 };

/* Where the numbers are, and how they are split. The bits are part of the format. */
enum floats_layout {
    FLOATS_ODD = 1,       /* the first number begins at the second byte */
    FLOATS_EXCHANGED = 2, /* for fp16 that was made of bf16, so that its three lowest bits are 0 */
    FLOATS_LAYOUT_COUNT = 4,
};

/* The inner loops. All kernels give the same bytes, and refuse the same input. */
struct floats_kernel;

extern const struct floats_kernel floats_portable;

/* `vectors` is at most vectors_widest(). */
const struct floats_kernel *floats_kernel_for(enum vectors vectors);

/* Returns the fastest kernel that this processor can run. */
const struct floats_kernel *floats_best(void);

/* Returns the size of the buffer in which floats_encode() works. */
size_t floats_buffer_size(size_t length);

/* Encodes FLOATS_BYTES_MINIMUM to FLOATS_BYTES_MAXIMUM bytes. `layout`: bits of enum
 * floats_layout. Returns the start of the result, within `buffer`. It may be longer than `data`. */
const void *floats_encode(const struct floats_kernel *kernel, unsigned layout, const void *data,
                          size_t length, void *buffer, size_t *ret_length);

/* Decodes untrusted bytes to exactly `length` bytes. Returns 0 or -EBADMSG. */
int floats_decode(const struct floats_kernel *kernel, const void *encoded, size_t encoded_length,
                  void *data, size_t length);
