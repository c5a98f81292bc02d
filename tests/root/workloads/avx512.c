/* SPDX-License-Identifier: Apache-2.0 */
/* Registers that only AVX-512 has: masks and the upper half of the vector registers. */
#include "common.h"
#include "held-registers.h"

static void begin(void)
{
}

static void load(const uint64_t pattern[REGISTER_BYTES / 8])
{
    __asm__ volatile("vmovdqu64 (%0), %%zmm16\n\t"
                     "vmovdqu64 64(%0), %%zmm23\n\t"
                     "vmovdqu64 128(%0), %%zmm31\n\t"
                     "kmovw 192(%0), %%k1\n\t"
                     "kmovw 200(%0), %%k7"
                     :
                     : "r"(pattern)
                     : "memory");
}

static void store(uint64_t seen[REGISTER_BYTES / 8])
{
    __asm__ volatile("vmovdqu64 %%zmm16, (%0)\n\t"
                     "vmovdqu64 %%zmm23, 64(%0)\n\t"
                     "vmovdqu64 %%zmm31, 128(%0)\n\t"
                     "kmovw %%k1, 192(%0)\n\t"
                     "kmovw %%k7, 200(%0)"
                     :
                     : "r"(seen)
                     : "memory");
}

static int setup(void)
{
    static const struct test_registers registers = {begin, load, store};

    if (!__builtin_cpu_supports("avx512f"))
        return skip_kind("the processor has no AVX-512");
    return test_registers_start(&registers);
}

const struct workload_kind kind_avx512 = {
    .name = "avx512",
    .description = "mask and upper vector registers, held by a thread and a child",
    .setup = setup,
    .check = test_registers_check,
};
