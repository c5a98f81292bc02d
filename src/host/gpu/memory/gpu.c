/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/gpu.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "data/copy/collapse.h"
#include "host/gpu/driver/gpu.h"
#include "host/gpu/memory/shared-objects.h"

int gpus_failed(const struct gpus *gpus, const char *function, stasis_cu_result result,
                struct error *error)
{
    if (result == STASIS_CU_ERROR_OUT_OF_MEMORY)
        return error_set(error, "cuda-out-of-memory", ENOMEM,
                         "There is not enough device memory (%s)", function);
    return error_set(error, "cuda-failed", 0, "%s: \"%s\"", function,
                     cuda_result_text(&gpus->driver, result));
}

/* A worker has the descriptors of all objects that processes share open at the same time. */
static void raise_descriptor_limit(void)
{
    const struct rlimit enough = {2 * SHARED_OBJECTS_MAXIMUM, 2 * SHARED_OBJECTS_MAXIMUM};
    struct rlimit before;

    vault_raise_limit(&before);
    if (before.rlim_max < enough.rlim_max)
        (void)setrlimit(RLIMIT_NOFILE, &enough);
}

int gpus_open(struct gpus *ret_gpus, struct error *error)
{
    struct gpus gpus = {.count = 0};
    const char *missing;
    int r;

    raise_descriptor_limit();
    (void)unsetenv("CUDA_VISIBLE_DEVICES"); /* it would hide GPUs that the other processes use */
    /* With one hardware queue instead of eight, the driver creates a context in half the time. */
    (void)setenv("CUDA_DEVICE_MAX_CONNECTIONS", "1", 1);
    r = cuda_driver_open(&gpus.driver, error);
    if (r == 0)
        r = cuda_driver_initialize(&gpus.driver, error);
    if (r < 0)
        return r;
    missing = driver_functions_find(gpus.driver.library, dlsym, NEEDED_BY_WORKER, &gpus.functions);
    if (missing)
        return error_set(error, "cuda-driver-too-old", ENOSYS, "The CUDA driver has no %s",
                         missing);
    *ret_gpus = gpus;
    return 0;
}

static int find_device(const struct gpus *gpus, const struct stasis_cu_uuid *uuid,
                       stasis_cu_device *ret_device)
{
    int count = 0;

    (void)gpus->driver.device_get_count(&count);
    for (int i = 0; i < count; i++) {
        struct stasis_cu_uuid found;

        if (gpus->driver.device_get(ret_device, i) == STASIS_CU_SUCCESS &&
            gpus->driver.device_get_uuid(&found, *ret_device) == STASIS_CU_SUCCESS &&
            memcmp(&found, uuid, sizeof found) == 0)
            return 0;
    }
    return -ENODEV;
}

static int context_failed(const struct gpus *gpus, const char *gpu, stasis_cu_result result,
                          struct error *error)
{
    if (result == STASIS_CU_ERROR_OUT_OF_MEMORY)
        return error_set(error, "gpu-memory-worker", 0,
                         "%s has no room for the process that copies its memory", gpu);
    if (result == STASIS_CU_ERROR_DEVICE_UNAVAILABLE)
        return error_set(error, "cuda-gpu-busy", 0,
                         "%s does not accept the process that copies its memory", gpu);
    return gpus_failed(gpus, "cuDevicePrimaryCtxRetain", result, error);
}

int gpus_require(struct gpus *gpus, const struct stasis_cu_uuid *uuid, struct error *error)
{
    struct gpu *gpu = &gpus->list[gpus->count];
    char text[CUDA_UUID_TEXT_SIZE];
    stasis_cu_result result;

    for (size_t i = 0; i < gpus->count; i++) {
        if (memcmp(&gpus->list[i].uuid, uuid, sizeof *uuid) == 0)
            return (int)i;
    }
    cuda_uuid_format(uuid, text);
    if (gpus->count == VAULT_GPUS || find_device(gpus, uuid, &gpu->device) < 0)
        return error_set(error, "cuda-gpu-missing", ENODEV, "There is no GPU %s", text);
    gpu->uuid = *uuid;
    result = gpus->functions.primary_context_retain(&gpu->context, gpu->device);
    if (result != STASIS_CU_SUCCESS)
        return context_failed(gpus, text, result, error);
    return (int)gpus->count++;
}

/* A handle stands for memory that has no address yet. The driver wants three steps: reserve
 * addresses, map the memory there, and allow the GPU to use it. */
int gpus_map(const struct gpus *gpus, size_t gpu, stasis_cu_handle handle, uint64_t size,
             stasis_cu_pointer *ret_pointer, struct error *error)
{
    const struct stasis_cu_access access = {
        .location = {STASIS_CU_MEM_LOCATION_TYPE_DEVICE, gpus->list[gpu].device},
        .flags = STASIS_CU_MEM_ACCESS_READWRITE};
    stasis_cu_result result = gpus->functions.mem_address_reserve(ret_pointer, size, 0, 0, 0);

    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuMemAddressReserve", result, error);
    result = gpus->functions.mem_map(*ret_pointer, size, 0, handle, 0);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuMemMap", result, error);
    result = gpus->functions.mem_set_access(*ret_pointer, size, &access, 1);
    return result == STASIS_CU_SUCCESS ? 0 : gpus_failed(gpus, "cuMemSetAccess", result, error);
}

int pinned_make_mapped(const struct gpus *gpus, size_t size, struct pinned *ret_pinned,
                       struct error *error)
{
    struct pinned pinned = {.size = size};
    stasis_cu_result result = gpus->functions.ctx_set_current(gpus->list[0].context);

    /* The driver copies without waiting only if the host memory is pinned. Portable: all contexts
     * can use it, and there is one for each GPU. */
    if (result == STASIS_CU_SUCCESS)
        result = gpus->functions.mem_host_alloc((void **)&pinned.memory, size,
                                                STASIS_CU_MEM_HOST_PORTABLE);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuMemHostAlloc", result, error);
    *ret_pinned = pinned;
    return 0;
}

/* The driver allocates small pages, which takes half a second for a gigabyte. With huge pages that
 * it only has to pin, this takes a tenth of that. */
int pinned_make(const struct gpus *gpus, size_t size, struct pinned *ret_pinned,
                struct error *error)
{
    size_t whole = (size + HUGE_PAGE - 1) / HUGE_PAGE * HUGE_PAGE;
    char *memory = aligned_alloc(HUGE_PAGE, whole);

    if (memory) {
        (void)madvise(memory, whole, MADV_HUGEPAGE);
        if (gpus->functions.ctx_set_current(gpus->list[0].context) == STASIS_CU_SUCCESS &&
            gpus->functions.mem_host_register(memory, whole, STASIS_CU_MEM_HOST_PORTABLE) ==
                STASIS_CU_SUCCESS) {
            *ret_pinned = (struct pinned){.memory = memory, .size = size, .registered = true};
            return 0;
        }
        free(memory);
    }
    return pinned_make_mapped(gpus, size, ret_pinned, error);
}

void pinned_done(const struct gpus *gpus, struct pinned *pinned)
{
    if (!pinned->memory ||
        gpus->functions.ctx_set_current(gpus->list[0].context) != STASIS_CU_SUCCESS)
        return;
    if (!pinned->registered)
        (void)gpus->functions.mem_host_free(pinned->memory);
    else if (gpus->functions.mem_host_unregister(pinned->memory) == STASIS_CU_SUCCESS)
        free(pinned->memory);
    *pinned = (struct pinned){.size = 0};
}

static void *pinned_get(void *context, size_t size)
{
    struct pinned *pinned = context;
    char *buffer = pinned->memory + pinned->used;

    if (pinned->size - pinned->used < size)
        return NULL;
    pinned->used += size;
    return buffer;
}

/* The memory is used for one job only, so buffers are not returned. */
static void pinned_put(void *context, void *buffer)
{
    (void)context;
    (void)buffer;
}

struct copy_buffers pinned_buffers(struct pinned *pinned, size_t size, size_t maximum)
{
    static const struct copy_buffer_ops ops = {.get = pinned_get, .put = pinned_put};

    return (struct copy_buffers){.ops = &ops, .context = pinned, .size = size, .maximum = maximum};
}
