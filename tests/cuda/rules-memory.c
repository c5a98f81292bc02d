/* SPDX-License-Identifier: Apache-2.0 */
/* Rules of the driver: addresses, memory and mappings in one process. */
#include <string.h>

#include "driver-rules.h"

static size_t memory_free(void)
{
    size_t available, total;

    must(cuMemGetInfo_v2(&available, &total));
    return available;
}

static void granularity(void)
{
    size_t granule = 0;

    must(cuMemGetAllocationGranularity(&granule, &shareable, 0));
    expect((int)granule, PIECE);
    must(cuMemGetAllocationGranularity(&granule, &shareable, 1));
    expect((int)granule, PIECE);
}

static void whole_granules(void)
{
    uint64_t handle, address;

    expect(cuMemCreate(&handle, PIECE / 2, &shareable, 0), STASIS_CU_ERROR_INVALID_VALUE);
    expect(cuMemCreate(&handle, 0, &shareable, 0), STASIS_CU_ERROR_INVALID_VALUE);
    handle = create(&shareable, PIECE);
    must(cuMemAddressReserve(&address, PIECE, 0, 0, 0));
    expect(cuMemMap(address, PIECE / 2, 0, handle, 0), STASIS_CU_ERROR_NOT_SUPPORTED);
}

static void reserve_at(void)
{
    uint64_t first, second, aligned;

    must(cuMemAddressReserve(&first, 10 * PIECE, 0, 0, 0));
    must(cuMemAddressFree(first, 10 * PIECE));
    must(cuMemAddressReserve(&second, 10 * PIECE, 0, first, 0));
    expect_true(first == second);
    must(cuMemAddressReserve(&second, 10 * PIECE, 0, first, 0));
    expect_true(first != second);
    must(cuMemAddressReserve(&aligned, PIECE, (size_t)64 * MEBIBYTE, 0, 0));
    expect_true(aligned % ((uint64_t)64 * MEBIBYTE) == 0);
}

static void map_rules(void)
{
    uint64_t handle = create(&shareable, 2 * PIECE), address;

    expect(cuMemMap((uint64_t)PIECE << 20, 2 * PIECE, 0, handle, 0), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemAddressReserve(&address, 4 * PIECE, 0, 0, 0));
    expect(cuMemMap(address, 4 * PIECE, 0, handle, 0), STASIS_CU_ERROR_NOT_SUPPORTED);
    must(cuMemMap(address, 2 * PIECE, 0, handle, 0));
    expect(cuMemMap(address, 2 * PIECE, 0, handle, 0), STASIS_CU_ERROR_INVALID_VALUE);
    expect(cuMemAddressFree(address, 4 * PIECE), STASIS_CU_ERROR_INVALID_VALUE);
    expect(cuMemUnmap(address, PIECE), STASIS_CU_ERROR_INVALID_VALUE);
    expect(cuMemUnmap(address + PIECE, PIECE), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemUnmap(address, 2 * PIECE));
    expect(cuMemUnmap(address, 2 * PIECE), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemAddressFree(address, 4 * PIECE));
}

static void access_rules(void)
{
    const struct cu_access nobody = {.location = read_write.location, .flags = CU_ACCESS_NONE};
    uint64_t handle = create(&shareable, PIECE), address;
    unsigned long long flags = 9;
    unsigned word = 5;

    must(cuMemAddressReserve(&address, 2 * PIECE, 0, 0, 0));
    expect(cuMemSetAccess(address, PIECE, &read_write, 1), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemMap(address, PIECE, 0, handle, 0));
    expect(cuMemcpyHtoD_v2(address, &word, sizeof word), STASIS_CU_ERROR_INVALID_VALUE);
    expect(cuMemcpyDtoH_v2(&word, address, sizeof word), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemGetAccess(&flags, &read_write.location, address));
    expect((int)flags, CU_ACCESS_NONE);
    expect(cuMemSetAccess(address, 2 * PIECE, &read_write, 1), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemSetAccess(address, PIECE, &read_write, 1));
    must(cuMemGetAccess(&flags, &read_write.location, address));
    expect((int)flags, CU_ACCESS_READ_WRITE);
    must(cuMemcpyHtoD_v2(address, &word, sizeof word));
    must(cuMemSetAccess(address, PIECE, &nobody, 1));
    expect(cuMemcpyHtoD_v2(address, &word, sizeof word), STASIS_CU_ERROR_INVALID_VALUE);
    must(cuMemSetAccess(address, PIECE, &read_write, 1));
    expect((int)word_at(address), 5);
}

static void two_mappings(void)
{
    uint64_t handle = create(&shareable, PIECE), first = show(handle, PIECE),
             second = show(handle, PIECE);

    must(cuMemsetD32_v2(first, 77, 1));
    expect((int)word_at(second), 77);
}

static void several_pieces(void)
{
    static char to[2 * PIECE], from[2 * PIECE];
    uint64_t address;

    must(cuMemAddressReserve(&address, 2 * PIECE, 0, 0, 0));
    for (int i = 0; i < 2; i++)
        must(cuMemMap(address + (uint64_t)i * PIECE, PIECE, 0, create(&shareable, PIECE), 0));
    must(cuMemSetAccess(address, 2 * PIECE, &read_write, 1));
    for (size_t i = 0; i < sizeof to; i++)
        from[i] = (char)(i >> 12);
    must(cuMemcpyHtoD_v2(address, from, sizeof from));
    must(cuMemcpyDtoH_v2(to, address, sizeof to));
    expect(memcmp(to, from, sizeof to), 0);
    must(cuMemUnmap(address, 2 * PIECE));
}

static void handle_counts(void)
{
    uint64_t handle = create(&shareable, PIECE), address = show(handle, PIECE), again;
    struct cu_allocation_properties properties;
    size_t before = memory_free();

    must(cuMemsetD32_v2(address, 3, 1));
    must(cuMemRelease(handle));
    expect((int)word_at(address), 3);
    must(cuMemRetainAllocationHandle(&again, (void *)(uintptr_t)(address + 4)));
    expect_true(again == handle);
    must(cuMemGetAllocationPropertiesFromHandle(&properties, again));
    expect(properties.requested_handle_types, CU_HANDLE_POSIX_FD);
    expect(properties.location.id, 0);
    must(cuMemUnmap(address, PIECE));
    expect_true(memory_free() == before);
    must(cuMemRelease(again));
    expect_true(memory_free() == before + PIECE);
    expect(cuMemRetainAllocationHandle(&again, (void *)(uintptr_t)address),
           STASIS_CU_ERROR_INVALID_VALUE);
}

static void no_handle_of_allocation(void)
{
    uint64_t address, handle;

    must(cuMemAlloc_v2(&address, PIECE));
    expect(cuMemRetainAllocationHandle(&handle, (void *)(uintptr_t)address),
           STASIS_CU_ERROR_INVALID_VALUE);
}

static void full_gpu(void)
{
    uint64_t handle, address;
    size_t available, total;

    must(cuMemGetInfo_v2(&available, &total));
    total = (total + PIECE) / PIECE * PIECE;
    expect(cuMemCreate(&handle, total, &shareable, 0), STASIS_CU_ERROR_OUT_OF_MEMORY);
    expect(cuMemAlloc_v2(&address, total), STASIS_CU_ERROR_OUT_OF_MEMORY);
    must(cuMemAddressReserve(&address, total, 0, 0, 0));
}

static void whole_range(void)
{
    uint64_t address, base;
    size_t length;

    must(cuMemAlloc_v2(&address, 1000));
    must(cuMemGetAddressRange_v2(&base, &length, address + 999));
    expect_true(base == address && length == 1000);
    expect_true(cuMemGetAddressRange_v2(&base, &length, 4096) != STASIS_CU_SUCCESS);
}

static void pointer_attributes(void)
{
    int attributes[] = {CU_ATTRIBUTE_MEMORY_TYPE, CU_ATTRIBUTE_DEVICE_ORDINAL}, type = 0,
        device = 9;
    void *values[] = {&type, &device}, *host;
    uint64_t address;

    must(cuMemAlloc_v2(&address, PIECE));
    must(cuPointerGetAttributes(2, attributes, values, address));
    expect(type, 2);
    expect(device, 0);
    must(cuMemAllocHost_v2(&host, 1000));
    must(cuPointerGetAttribute(&type, CU_ATTRIBUTE_MEMORY_TYPE, (uintptr_t)host));
    expect(type, 1);
    expect(cuPointerGetAttribute(&type, CU_ATTRIBUTE_MEMORY_TYPE, (uintptr_t)&type),
           STASIS_CU_ERROR_INVALID_VALUE);
    must(cuPointerGetAttributes(1, attributes, values, (uintptr_t)&type));
    expect(type, 0);
}

/* UCX chooses by this how it shares memory. */
static void sharing_attributes(void)
{
    int attributes[] = {CU_ATTRIBUTE_IS_LEGACY_IPC_CAPABLE, CU_ATTRIBUTE_ALLOWED_HANDLE_TYPES};
    uint64_t addresses[2];

    must(cuMemAlloc_v2(&addresses[0], PIECE));
    addresses[1] = show(create(&shareable, PIECE), PIECE);
    for (int i = 0; i < 2; i++) {
        uint64_t legacy = 0, types = 0, legacy_again = 0, types_again = 0;
        void *values[] = {&legacy_again, &types_again};

        must(cuPointerGetAttribute(&legacy, attributes[0], addresses[i]));
        must(cuPointerGetAttribute(&types, attributes[1], addresses[i]));
        must(cuPointerGetAttributes(2, attributes, values, addresses[i]));
        expect((int)legacy, i == 0);
        expect((int)legacy_again, i == 0);
        expect((int)types, i == 0 ? 0 : CU_HANDLE_POSIX_FD);
        expect((int)types_again, (int)types);
    }
}

static int set_sync_memops(uint64_t address, unsigned value)
{
    return cuPointerSetAttribute(&value, CU_ATTRIBUTE_SYNC_MEMOPS, address);
}

static void expect_sync_memops(uint64_t address, int wanted)
{
    int attribute = CU_ATTRIBUTE_SYNC_MEMOPS, alone = 0, in_list = 0;
    void *values[] = {&in_list};

    must(cuPointerGetAttribute(&alone, attribute, address));
    must(cuPointerGetAttributes(1, &attribute, values, address));
    expect(alone, wanted);
    expect(in_list, wanted);
}

/* libfabric and UCX set it for memory that a network card uses. */
static void sync_memops_of_allocation(void)
{
    uint64_t address, other;

    must(cuMemAlloc_v2(&address, 2 * PIECE));
    must(cuMemAlloc_v2(&other, 2 * PIECE));
    expect_sync_memops(address, 0);
    must(set_sync_memops(address + PIECE + 100, 1));
    expect_sync_memops(address, 1);
    expect_sync_memops(other, 0);
    must(set_sync_memops(address, 0));
    expect_sync_memops(address, 0);
}

static void sync_memops_of_mapping(void)
{
    expect(set_sync_memops(show(create(&shareable, PIECE), PIECE), 1),
           STASIS_CU_ERROR_NOT_SUPPORTED);
}

static void sync_memops_of_context(void)
{
    const unsigned wanted = CU_CONTEXT_BLOCKING_SYNC | CU_CONTEXT_SYNC_MEMOPS;
    unsigned flags = 0;

    must(cuCtxSetFlags(CU_CONTEXT_BLOCKING_SYNC));
    must(cuCtxGetFlags(&flags));
    must(cuCtxSetFlags(flags | CU_CONTEXT_SYNC_MEMOPS));
    must(cuCtxGetFlags(&flags));
    expect((int)(flags & wanted), (int)wanted);
    must(ask(LOCK));
    must(ask(CHECKPOINT));
    must(ask(RESTORE));
    must(ask(UNLOCK));
    must(cuCtxGetFlags(&flags));
    expect((int)(flags & wanted), (int)wanted);
}

static void reserved_range(void)
{
    int attributes[] = {CU_ATTRIBUTE_RANGE_START, CU_ATTRIBUTE_RANGE_SIZE, CU_ATTRIBUTE_MAPPED};
    uint64_t address, base = 0, start = 0;
    size_t length = 0;
    char mapped = 9;
    void *values[] = {&start, &length, &mapped};

    must(cuMemAddressReserve(&address, 10 * PIECE, 0, 0, 0));
    must(cuPointerGetAttributes(3, attributes, values, address + 100));
    expect_true(!mapped);
    must(cuMemMap(address + PIECE, PIECE, 0, create(&shareable, PIECE), 0));
    must(cuMemSetAccess(address + PIECE, PIECE, &read_write, 1));
    must(cuPointerGetAttributes(3, attributes, values, address + PIECE + 100));
    expect_true(start == address && length == 10 * PIECE && mapped);
    must(cuMemGetAddressRange_v2(&base, &length, address + PIECE + 100));
    expect_true(base == address + PIECE && length == PIECE);
}

/* There is one context at first, which is retained once. Others may need a little more memory. */
static void ends_with_context(void)
{
    const size_t before = memory_free(), more = 5 * PIECE;
    uint64_t pointer;
    void *context;

    must(cuMemAlloc_v2(&pointer, 10 * PIECE));
    must(cuDevicePrimaryCtxRetain(&context, 0));
    must(cuDevicePrimaryCtxRelease_v2(0));
    expect_true(memory_free() < before);
    must(cuDevicePrimaryCtxRelease_v2(0));
    must(cuCtxCreate_v2(&context, 0, 0));
    expect_true(memory_free() + more > before);
    must(cuMemAlloc_v2(&pointer, 10 * PIECE));
    must(cuCtxDestroy_v2(context));
    must(cuDevicePrimaryCtxRetain(&context, 0));
    must(cuCtxSetCurrent(context));
    expect_true(memory_free() + more > before);
    must(cuMemAlloc_v2(&pointer, 10 * PIECE));
    must(cuDevicePrimaryCtxReset_v2(0));
    must(cuDevicePrimaryCtxRetain(&context, 0));
    must(cuCtxSetCurrent(context));
    expect_true(memory_free() + more > before);
}

static void host_registered_once(void)
{
    static _Alignas(4096) char memory[8192];

    expect(cuMemHostUnregister(memory), CU_HOST_MEMORY_NOT_REGISTERED);
    must(cuMemHostRegister_v2(memory, sizeof memory, 0));
    expect(cuMemHostRegister_v2(memory, sizeof memory, 0), CU_HOST_MEMORY_ALREADY_REGISTERED);
    must(cuMemHostUnregister(memory));
}

const struct rule memory_rules[] = {
    {"the granularity is 2 MiB", granularity},
    {"sizes are whole granules", whole_granules},
    {"addresses are reserved where asked if they are free, and aligned", reserve_at},
    {"memory is mapped once, at reserved addresses, and unmapped as a whole", map_rules},
    {"nothing reaches mapped memory before access is set", access_rules},
    {"memory can be mapped twice", two_mappings},
    {"a copy goes over several mappings", several_pieces},
    {"memory lives as long as a handle or a mapping", handle_counts},
    {"an allocation of cuMemAlloc has no handle", no_handle_of_allocation},
    {"a full GPU is out of memory, addresses are not", full_gpu},
    {"the range of an allocation is what was asked for", whole_range},
    {"a pointer tells its kind, an unknown one is an error only by itself", pointer_attributes},
    {"a pointer tells in which way its memory can be shared", sharing_attributes},
    {"SYNC_MEMOPS is set for a whole allocation", sync_memops_of_allocation},
    {"SYNC_MEMOPS is refused for memory with a handle", sync_memops_of_mapping},
    {"SYNC_MEMOPS is a flag of a context, too, which a checkpoint keeps", sync_memops_of_context},
    {"a pointer's range is what was reserved, its address range what was mapped", reserved_range},
    {"an allocation ends with its context", ends_with_context},
    {"host memory is registered once", host_registered_once},
    {NULL, NULL},
};
