/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that CRIU can save guard pages (MADV_GUARD_INSTALL). An older one takes them for memory
 * that is swapped out, and fails when it reads them. */
#include "base/proc/pagemap.h"
#include "operations/capture/preflight/inspection.h"

enum { CRIU_KNOWS_GUARD_PAGES = 40200 };

static bool has_guard_pages(const struct inspected *inspected)
{
    for (size_t i = 0; i < inspected->mappings.count; i++) {
        const struct mapping *mapping = &inspected->mappings.mappings[i];

        if (pagemap_has_guards(inspected->process->pid, mapping->start, mapping->end))
            return true;
    }
    return false;
}

void check_guard_pages(struct inspection *inspection)
{
    const unsigned version = inspection->request->criu_version;

    if (version == 0 || version >= CRIU_KNOWS_GUARD_PAGES)
        return;
    FOR_EACH_PROCESS (inspected, inspection) {
        if (has_guard_pages(inspected))
            finding_add(inspection, "criu-too-old", PREFLIGHT_REFUSE, inspected->process, NULL,
                        "It has guard pages (MADV_GUARD_INSTALL), which need CRIU 4.2");
    }
}
