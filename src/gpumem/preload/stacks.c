/* SPDX-License-Identifier: Apache-2.0 */
#include "gpumem/preload/stacks.h"

#include "gpumem/preload/allocate.h"
#include "gpumem/preload/driver.h"
#include "gpumem/preload/memory.h"

static struct {
    stasis_cu_context context;
    size_t size;
} former[MEMORY_DEVICES_MAXIMUM];
static size_t former_count;

static void free_context_stacks(stasis_cu_context context)
{
    size_t size = 0;

    for (size_t i = 0; i < former_count; i++) {
        if (former[i].context == context)
            return;
    }
    if (former_count == MEMORY_DEVICES_MAXIMUM ||
        driver.ctx_set_current(context) != STASIS_CU_SUCCESS ||
        driver.ctx_get_limit(&size, STASIS_CU_LIMIT_STACK_SIZE) != STASIS_CU_SUCCESS ||
        driver.ctx_set_limit(STASIS_CU_LIMIT_STACK_SIZE, 0) != STASIS_CU_SUCCESS)
        return;
    former[former_count].context = context;
    former[former_count++].size = size;
}

void stacks_free(void)
{
    struct memory_mapping *first;
    size_t count = memory_range(0, UINT64_MAX, &first);

    /* A new limit synchronizes the context, which would invalidate a stream capture. */
    if (!driver.ctx_get_limit || !driver.ctx_set_limit || allocate_captures_running())
        return;
    for (size_t i = 0; i < count; i++) {
        if (first[i].context)
            free_context_stacks(first[i].context);
    }
}

stasis_cu_result stacks_restore(void)
{
    /* A context leaves the list only when it has its stacks, so a repetition continues there. */
    for (; former_count > 0; former_count--) {
        stasis_cu_result result = driver.ctx_set_current(former[former_count - 1].context);

        if (result == STASIS_CU_SUCCESS)
            result =
                driver.ctx_set_limit(STASIS_CU_LIMIT_STACK_SIZE, former[former_count - 1].size);
        if (result != STASIS_CU_SUCCESS)
            return result;
    }
    return STASIS_CU_SUCCESS;
}
