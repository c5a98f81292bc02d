/* SPDX-License-Identifier: Apache-2.0 */
/* Checks what a container engine or systemd does when the checkpoint ends the source. */
#include <string.h>

#include "base/basic/text.h"
#include "operations/capture/preflight/inspection.h"

enum { VOLUME_ID_LENGTH = 64 };

/* Docker and podman keep a volume in ".../volumes/NAME/_data". If the user gives no name, it is a
 * random number of 64 hexadecimal digits, and the volume is deleted together with its container. */
static bool is_unnamed_volume(const struct mount *mount)
{
    static const char before[] = "/volumes/", after[] = "/_data";
    const size_t length = strlen(before) + VOLUME_ID_LENGTH + strlen(after);
    const size_t whole = strlen(mount->root);
    const char *end, *id;

    if (whole < length)
        return false;
    end = mount->root + whole - length;
    id = end + strlen(before);
    return text_starts_with(end, before) && strspn(id, "0123456789abcdef") == VOLUME_ID_LENGTH &&
           text_equal(id + VOLUME_ID_LENGTH, after);
}

void check_container_end(struct inspection *inspection)
{
    const struct preflight_request *request = inspection->request;
    const struct mount_table *mounts =
        inspection->count > 0 ? inspection_mounts(inspection, &inspection->processes[0]) : NULL;

    if (request->leave_running)
        return;
    for (size_t i = 0; request->container_removed && mounts && i < mounts->count; i++) {
        if (is_unnamed_volume(&mounts->mounts[i]))
            finding_add(inspection, "volume-removed", PREFLIGHT_WARN, NULL, NULL,
                        "the volume on %s is deleted when the container ends",
                        mounts->mounts[i].point);
    }
    if (request->container_restarted)
        finding_add(inspection, "container-restarts", PREFLIGHT_WARN, NULL, NULL,
                    "when the container ends, its engine starts it again without the saved state");
    if (request->service)
        finding_add(inspection, "service-restarts", PREFLIGHT_WARN, NULL, NULL,
                    "when the checkpoint ends it, systemd starts %s again without the saved state",
                    request->service);
}
