/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/driver-functions.h"

#include <stddef.h>
#include <string.h>

static const struct {
    const char *name;
    size_t offset;
    enum needed_by needed_by;
} functions[] = {
#define FUNCTION(name, member, type, user) \
    {#name, offsetof(struct driver_functions, member), NEEDED_BY_##user},
#include "host/gpu/memory/driver-functions.def"
#undef FUNCTION
};

const char *driver_functions_find(void *library, void *(*find)(void *library, const char *name),
                                  enum needed_by user, struct driver_functions *ret_functions)
{
    const char *missing = NULL;

    for (size_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        void *function = find(library, functions[i].name);

        memcpy((char *)ret_functions + functions[i].offset, &function, sizeof function);
        if (!function && !missing && (functions[i].needed_by & user))
            missing = functions[i].name;
    }
    return missing;
}
