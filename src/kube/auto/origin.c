/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/auto/origin.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/compare/read-list.h"

enum { MINUTE = 60, HOUR = 3600, DAY = 24 * HOUR };
enum { SERVICES_SHOWN = 2, SERVICE_BYTES = 108, SERVICES_BYTES = 512 };

char *auto_origin_age(const json_t *manifest, int64_t now)
{
    time_t saved;
    int64_t seconds;

    if (!clock_parse_date(json_member_text(manifest, "created"), &saved))
        return NULL;
    seconds = MAX(now - saved, 0); /* the clock of another machine may be ahead */
    if (seconds < 2 * MINUTE)
        return text_format("saved %" PRId64 " s ago", seconds);
    if (seconds < 2 * HOUR)
        return text_format("saved %" PRId64 " min ago", seconds / MINUTE);
    if (seconds < 2 * DAY)
        return text_format("saved %" PRId64 " h ago", seconds / HOUR);
    return text_format("saved %" PRId64 " days ago", seconds / DAY);
}

static void append_service(struct buffer *text, const char *name)
{
    for (size_t i = 0; name[i] && i < SERVICE_BYTES; i++)
        (void)buffer_append(text, name[i] >= ' ' && name[i] <= '~' ? &name[i] : "?", 1);
}

char *auto_origin_services(const json_t *manifest)
{
    const json_t *list =
        json_object_get(json_object_get(manifest, START_RECORD_MEMBER), "services");
    CLEANUP(buffer_done) struct buffer names = BUFFER_INIT(SERVICES_BYTES);
    size_t count = 0;

    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *name = json_string_value(json_array_get(list, i));

        if (!name || !*name || ++count > SERVICES_SHOWN)
            continue;
        if (count > 1)
            (void)buffer_printf(&names, ", ");
        append_service(&names, name);
    }
    if (count > SERVICES_SHOWN)
        (void)buffer_printf(&names, " and %zu more", count - SERVICES_SHOWN);
    return count > 0 ? text_format("Not asked again since the saved start: %s", names.data) : NULL;
}
