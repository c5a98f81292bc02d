/* SPDX-License-Identifier: Apache-2.0 */
#include "data/copy/vectors.h"

enum vectors vectors_widest(void)
{
#if COPY_WIDE
    if (__builtin_cpu_supports("avx512bw") && __builtin_cpu_supports("avx512vl"))
        return VECTORS_AVX512;
    if (__builtin_cpu_supports("avx2"))
        return VECTORS_AVX2;
#endif
    return VECTORS_PORTABLE;
}
