/* SPDX-License-Identifier: Apache-2.0 */
#include "host/records/retention.h"

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"

struct dated_directory {
    const char *name;
    int64_t nanoseconds;
};

static int compare_newest_first(const void *a, const void *b)
{
    const struct dated_directory *left = a, *right = b;

    return (left->nanoseconds < right->nanoseconds) - (left->nanoseconds > right->nanoseconds);
}

static void remove_directory(int parent, const struct retention *retention, const char *name)
{
    if (retention->remove)
        retention->remove(retention->context, name);
    else
        (void)directory_remove_all(parent, name);
}

void retention_apply(int parent, const struct retention *retention)
{
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;
    CLEANUP(free_ptr) struct dated_directory *list = NULL;
    size_t count = 0;

    (void)name_list_read(parent, &names);
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.names[i];
        CLEANUP(free_ptr) char *path = text_format("%s/%s", name, retention->dated_by);
        struct stat st;

        if (name[0] == '.' || fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
            !S_ISDIR(st.st_mode) ||
            (retention->is_used && retention->is_used(retention->context, name)))
            continue;
        if (fstatat(parent, path, &st, AT_SYMLINK_NOFOLLOW) < 0) /* it is incomplete */
            remove_directory(parent, retention, name);
        else if (ARRAY_GROW(list, count) == 0)
            list[count++] = (struct dated_directory){name, st.st_mtim.tv_sec * INT64_C(1000000000) +
                                                               st.st_mtim.tv_nsec};
    }
    if (count > 1)
        qsort(list, count, sizeof *list, compare_newest_first);
    for (size_t i = retention->kept; i < count; i++)
        remove_directory(parent, retention, list[i].name);
}
