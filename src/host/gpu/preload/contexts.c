/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/contexts.h"

#include <stdbool.h>

#include "host/gpu/preload/allocate.h"
#include "host/gpu/preload/driver.h"

stasis_cu_result contexts_ctx_destroy(stasis_cu_context context)
{
    stasis_cu_result result = driver.ctx_destroy(context);

    if (result == STASIS_CU_SUCCESS)
        allocate_end_context(context);
    return result;
}

static bool is_active(stasis_cu_device device)
{
    unsigned flags;
    int active = 0;

    return driver.primary_context_get_state(device, &flags, &active) == STASIS_CU_SUCCESS && active;
}

/* The primary context of a device, or NULL if that is unknown or needless: the driver can only be
 * asked by retaining it once more, which must not create it. */
static stasis_cu_context find_primary(stasis_cu_device device)
{
    stasis_cu_context context = NULL;

    if (!allocate_has_any() || !driver.primary_context_get_state ||
        !driver.primary_context_retain || !driver.primary_context_release_v2 ||
        !is_active(device) || driver.primary_context_retain(&context, device) != STASIS_CU_SUCCESS)
        return NULL;
    (void)driver.primary_context_release_v2(device);
    return context;
}

/* `ends_always`: however often the context is still retained. */
static stasis_cu_result end_primary(stasis_cu_primary_context_end *end, stasis_cu_device device,
                                    bool ends_always)
{
    stasis_cu_context context = find_primary(device);
    stasis_cu_result result = end(device);

    if (result == STASIS_CU_SUCCESS && context && (ends_always || !is_active(device)))
        allocate_end_context(context);
    return result;
}

stasis_cu_result contexts_primary_release(stasis_cu_device device)
{
    return end_primary(driver.primary_context_release, device, false);
}

stasis_cu_result contexts_primary_release_v2(stasis_cu_device device)
{
    return end_primary(driver.primary_context_release_v2, device, false);
}

stasis_cu_result contexts_primary_reset(stasis_cu_device device)
{
    return end_primary(driver.primary_context_reset, device, true);
}

stasis_cu_result contexts_primary_reset_v2(stasis_cu_device device)
{
    return end_primary(driver.primary_context_reset_v2, device, true);
}
