/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/exemptions.h"

#include <limits.h>
#include <string.h>

#include "base/basic/pattern.h"
#include "base/basic/text.h"

const struct exemption exemptions[] = {
#define EXEMPT(kind, pattern, program) {EXEMPT_##kind, pattern, program},
#include "host/state/exemptions.def"
#undef EXEMPT
    {0}};

const struct exemption *exemption_find(enum exemption_kind kind, const char *path)
{
    char folder[PATH_MAX + 1];
    const size_t length = strlen(path);

    if (length >= PATH_MAX)
        return NULL;
    memcpy(mempcpy(folder, path, length), "/", sizeof "/");
    for (const struct exemption *row = exemptions; row->pattern; row++) {
        const char *slash;

        if (row->kind != kind || *row->pattern == '$')
            continue;
        slash = strrchr(row->pattern, '/');
        if (pattern_matches(!slash                    ? basename(path)
                            : text_equal(slash, "/*") ? folder
                                                      : path,
                            row->pattern))
            return row;
    }
    return NULL;
}

const struct exemption *exemption_find_setting(enum exemption_kind kind, const char *setting)
{
    for (const struct exemption *row = exemptions; row->pattern; row++)
        if (row->kind == kind && *row->pattern == '$' && pattern_matches(setting, row->pattern + 1))
            return row;
    return NULL;
}
