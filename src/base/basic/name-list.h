/* SPDX-License-Identifier: Apache-2.0 */
/* Reads all names in a directory at once. Needed before entries are added or removed, because
 * readdir(3) may skip or repeat names in a directory that changes. */
#pragma once

#include <stddef.h>

struct name_list {
    char **names; /* sorted by their bytes */
    size_t count;
};

#define NAME_LIST_INIT ((struct name_list){0})

/* Reads the names in an open directory, except "." and "..". The caller frees the list with
 * name_list_done(). Returns 0 or a negative errno. */
int name_list_read(int directory, struct name_list *ret);

/* The same for a directory of others. -EFBIG: it has more than `maximum` names. */
int name_list_read_up_to(int directory, size_t maximum, struct name_list *ret);

void name_list_done(struct name_list *list);
