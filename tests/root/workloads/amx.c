/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tile registers, held by a thread and a child, in processes that have asked the kernel for them;
 * and a child that has not, whose alternative signal stack is too small for one that has.
 */
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common.h"
#include "held-registers.h"

/* arch_prctl(2); Documentation/arch/x86/xstate.rst */
enum {
    GET_SUPPORTED = 0x1021,
    GET_PERMITTED = 0x1022,
    REQUEST_PERMISSION = 0x1023,
    TILE_DATA = 18,
    SMALL_STACK = 6144, /* enough for what AVX-512 needs, not for 8 KiB of tiles */
};

static struct worker modest;
static unsigned char small_stack[SMALL_STACK];

static void begin(void)
{
    static const struct {
        uint8_t palette, start_row, reserved[14];
        uint16_t columns[16];
        uint8_t rows[16];
    } configuration = {.palette = 1, .columns = {64, [7] = 64}, .rows = {16, [7] = 16}};

    __asm__ volatile("ldtilecfg %0" : : "m"(configuration));
}

static void load(const uint64_t pattern[REGISTER_BYTES / 8])
{
    __asm__ volatile("tileloadd (%0, %1), %%tmm0\n\t"
                     "tileloadd (%0, %1), %%tmm7"
                     :
                     : "r"(pattern), "r"(64L)
                     : "memory");
}

static void store(uint64_t seen[REGISTER_BYTES / 8])
{
    uint64_t other[REGISTER_BYTES / 8];

    __asm__ volatile("tilestored %%tmm0, (%0, %2)\n\t"
                     "tilestored %%tmm7, (%1, %2)"
                     :
                     : "r"(seen), "r"(other), "r"(64L)
                     : "memory");
    for (int i = 0; i < REGISTER_BYTES / 8; i++)
        if (other[i] != seen[i])
            seen[i] = 0;
}

static uint64_t tile_data_in(int option)
{
    uint64_t mask = 0;

    (void)syscall(SYS_arch_prctl, option, &mask);
    return mask >> TILE_DATA & 1;
}

/* The child that has not asked: 0: may it use tiles? 1: how large is its signal stack? */
static int serve(void *arg, uint64_t question, uint64_t *answer)
{
    stack_t seen;

    (void)arg;
    MUST(sigaltstack(NULL, &seen), "sigaltstack");
    *answer = question == 0 ? tile_data_in(GET_PERMITTED) : seen.ss_size;
    return 0;
}

static int start_modest(void)
{
    const stack_t small = {.ss_sp = small_stack, .ss_size = sizeof small_stack};
    const stack_t none = {.ss_flags = SS_DISABLE};

    MUST(sigaltstack(&small, NULL), "sigaltstack");
    PASS_ON(worker_start(&modest, serve, NULL)); /* which inherits it */
    MUST(sigaltstack(&none, NULL), "sigaltstack");
    return 0;
}

static int setup(void)
{
    static const struct test_registers registers = {begin, load, store};

    if (!tile_data_in(GET_SUPPORTED))
        return skip_kind("no AMX: neither processor nor kernel may lack it");
    PASS_ON(start_modest());
    MUST(syscall(SYS_arch_prctl, REQUEST_PERMISSION, TILE_DATA), "arch_prctl");
    return test_registers_start(&registers);
}

static int check(uint64_t n)
{
    EQUAL("tiles permitted", 1, tile_data_in(GET_PERMITTED));
    PASS_ON(worker_expect(&modest, "tiles permitted to who has not asked", 0, 0));
    PASS_ON(worker_expect(&modest, "its signal stack", 1, SMALL_STACK));
    return test_registers_check(n);
}

const struct workload_kind kind_amx = {
    .name = "amx",
    .description = "tile registers, and a child that has none",
    .setup = setup,
    .check = check,
};
