/* SPDX-License-Identifier: Apache-2.0 */
#include "base/protocol/group.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

int group_member_parse(const char *text, struct group_member *ret_member)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    char *rest = copy;
    const char *first = strsep(&rest, "/");
    uint64_t rank, size;

    if (!rest || text_to_uint64(first, &rank) < 0 || text_to_uint64(rest, &size) < 0 ||
        rank >= size || size > GROUP_SIZE_MAXIMUM)
        return -EINVAL;
    *ret_member = (struct group_member){.rank = (unsigned)rank, .size = (unsigned)size};
    return 0;
}

char *group_member_id(const char *group, unsigned rank)
{
    return text_format("%s-%u", group, rank);
}
