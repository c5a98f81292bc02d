/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/resource-limits.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/proc/parse.h"

enum { LIMITS_MAXIMUM = 1 << 20, NAME_COLUMNS = 25 };

static rlim_t parse_resource_limit(char **line)
{
    const char *field = parse_field(line);
    uint64_t value;

    return field && parse_number(field, 10, &value) == 0 ? value : RLIM_INFINITY;
}

/* The file has a heading, and then a line for each resource in the order of their numbers. */
int resource_limits_read(int process, struct rlimit ret_limits[RLIM_NLIMITS])
{
    CLEANUP(free_ptr) char *text = NULL;
    int count = 0, r = file_read(process, "limits", LIMITS_MAXIMUM, &text, NULL);
    char *rest = text, *line;

    if (r < 0)
        return r;
    (void)parse_line(&rest);
    for (; count < RLIM_NLIMITS && (line = parse_line(&rest)); count++) {
        if (strlen(line) < NAME_COLUMNS)
            return -EINVAL;
        line += NAME_COLUMNS;
        ret_limits[count].rlim_cur = parse_resource_limit(&line);
        ret_limits[count].rlim_max = parse_resource_limit(&line);
    }
    return count;
}
