/* SPDX-License-Identifier: Apache-2.0 */
/* For the files that are compiled for AVX2, or for that and again for AVX-512. */
#pragma once

#include <immintrin.h>
#include <stddef.h>

/* Gives the two forms of a function different names. */
#ifdef __AVX512VL__
#define KERNEL(name) name##_avx512
#else
#define KERNEL(name) name##_avx2
#endif

/* For the steps of a kernel, so that its vectors stay in registers. */
#define INLINE static inline __attribute__((always_inline))

INLINE __m256i load_vector(const void *address)
{
    return _mm256_loadu_si256(address);
}

INLINE __m128i load_half(const void *address)
{
    return _mm_loadu_si128(address);
}

INLINE void store_vector(void *address, __m256i vector)
{
    _mm256_storeu_si256(address, vector);
}

/* For memcpy(3), gcc 12 would use registers of 512 bits. */
INLINE void copy_vectors(void *to, const void *from, size_t bytes)
{
#pragma GCC unroll 8
    for (size_t i = 0; i < bytes; i += sizeof(__m256i))
        store_vector((char *)to + i, load_vector((const char *)from + i));
}
