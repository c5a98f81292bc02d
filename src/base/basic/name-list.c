/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/name-list.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"

static int compare_listed_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static int read_directory_names(DIR *stream, size_t maximum, struct name_list *list)
{
    const struct dirent *entry;

    while ((errno = 0, entry = readdir(stream))) {
        if (text_equal(entry->d_name, ".") || text_equal(entry->d_name, ".."))
            continue;
        if (list->count == maximum)
            return -EFBIG;
        if (ARRAY_GROW(list->names, list->count) < 0)
            return -ENOMEM;
        list->names[list->count++] = text_copy(entry->d_name);
    }
    return -errno;
}

int name_list_read(int directory, struct name_list *ret)
{
    return name_list_read_up_to(directory, SIZE_MAX, ret);
}

int name_list_read_up_to(int directory, size_t maximum, struct name_list *ret)
{
    /* A descriptor of its own, because reading moves the position of the directory. */
    int fd = openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_directory) DIR *stream = fd < 0 ? NULL : fdopendir(fd);
    struct name_list list = NAME_LIST_INIT;
    int r = stream ? 0 : -errno;

    if (!stream) {
        close_fd(&fd);
        return r;
    }
    r = read_directory_names(stream, maximum, &list);
    if (r < 0) {
        name_list_done(&list);
        return r;
    }
    if (list.count > 0)
        qsort(list.names, list.count, sizeof *list.names, compare_listed_names);
    *ret = list;
    return 0;
}

void name_list_done(struct name_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        free(list->names[i]);
    free(list->names);
    *list = NAME_LIST_INIT;
}
