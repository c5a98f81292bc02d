/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/folders.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/name-list.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "host/compare/read-list.h"
#include "host/state/exemptions.h"

struct listed_folder {
    struct file_row *row;
    const json_t *exempt;
    int handle;
    struct name_list list;
};

static void listed_folder_done(struct listed_folder *folder)
{
    name_list_done(&folder->list);
}

bool path_matches_patterns(const char *path, const json_t *patterns)
{
    for (size_t i = 0; path && i < json_array_size(patterns); i++) {
        CLEANUP(free_ptr) char *pattern = json_read_name(json_array_get(patterns, i));

        if (pattern && fnmatch(pattern, path, FNM_LEADING_DIR) == 0)
            return true;
    }
    return false;
}

/* A package is recognised by its __init__.py, so only if it `is_there`. */
static bool is_python_module(const struct listed_folder *folder, const char *name, bool is_there)
{
    static const char *const modules[] = {"*.py",        "*.pyc",      "*.so", "*.pth",
                                          "*.dist-info", "*.egg-info", NULL};
    CLEANUP(free_ptr) char *package = text_format("%s/__init__.py", name);

    return pattern_matches_any(name, modules) ||
           (is_there && faccessat(folder->handle, package, F_OK, AT_SYMLINK_NOFOLLOW) == 0);
}

static bool do_all_names_count(const json_t *saved)
{
    return !json_object_get(saved, "endings") && !json_object_get(saved, "modules");
}

static bool is_name_of_interest(const struct listed_folder *folder, const char *name, bool is_there)
{
    const json_t *saved = folder->row->saved, *endings = json_object_get(saved, "endings");

    for (size_t i = 0; i < json_array_size(endings); i++) {
        CLEANUP(free_ptr) char *ending = json_read_name(json_array_get(endings, i));

        if (!ending || text_ends_with(name, ending))
            return true;
    }
    return do_all_names_count(saved) ||
           (json_object_get(saved, "modules") && is_python_module(folder, name, is_there));
}

static bool may_come_and_go(const struct listed_folder *folder, const char *path)
{
    static const enum exemption_kind kinds[] = {EXEMPT_ALWAYS, EXEMPT_BYTECODE, EXEMPT_COMPILED,
                                                EXEMPT_NAME};

    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++)
        if (exemption_find(kinds[i], path))
            return true;
    return path_matches_patterns(path, folder->exempt) ||
           (!json_object_get(folder->row->saved, "searched") && exemption_find(EXEMPT_LOG, path));
}

static void note_other_name(const struct listed_folder *folder, const char *name, bool is_new)
{
    struct file_row *row = folder->row;
    CLEANUP(free_ptr) char *path = text_format("%s/%s", row->path[1] ? row->path : "", name);
    struct stat st;

    if (!may_come_and_go(folder, path) &&
        (!is_new || (fstatat(folder->handle, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
                     folder_name_is_stored(st.st_mode))))
        file_row_note(row, path, DIFFERENCE_CHANGED, row->if_changed, "%s is %s", path,
                      is_new ? "new" : "gone");
}

static void collect_names(json_t *set, const json_t *names, json_t *value)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        CLEANUP(free_ptr) char *name = json_read_name(json_array_get(names, i));

        if (name)
            (void)json_object_set_nocheck(set, name, value);
    }
}

static void find_other_names(const struct listed_folder *folder)
{
    struct file_row *row = folder->row;
    json_auto_t *expected = json_object();
    json_t *is_required;
    const char *name;

    if (json_object_get(row->saved, "doubted") && do_all_names_count(row->saved))
        file_row_note(row, row->path, DIFFERENCE_CHANGED, row->if_changed,
                      "%s has changed while the start listed it", row->path);
    collect_names(expected, json_object_get(row->saved, "names"), json_true());
    collect_names(expected, json_object_get(row->saved, "written"), json_false());
    for (size_t i = 0; i < folder->list.count; i++)
        if (json_object_del(expected, name = folder->list.names[i]) < 0 &&
            is_name_of_interest(folder, name, true))
            note_other_name(folder, name, true);
    json_object_foreach(expected, name, is_required)
    {
        if (json_is_true(is_required) && is_name_of_interest(folder, name, false))
            note_other_name(folder, name, false);
    }
}

static int compare_name_with_listed(const void *name, const void *listed)
{
    return strcmp(name, *(char *const *)listed);
}

/* A listing needs no inodes, which a new machine would have to read from its disk. */
static void find_absent_files(const struct listed_folder *folder, const json_t *present)
{
    const struct name_list *list = &folder->list;

    for (size_t i = 0; i < json_array_size(present); i++) {
        CLEANUP(free_ptr) char *name = json_read_name(json_array_get(present, i));

        if (!name || strchr(name, '/') ||
            !((list->count > 0 && bsearch(name, (void *)list->names, list->count,
                                          sizeof *list->names, compare_name_with_listed)) ||
              faccessat(folder->handle, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0))
            note_other_name(folder, name ? name : "", false);
    }
}

void folder_compare_names(struct file_row *row, int handle, const json_t *exempt)
{
    CLEANUP(listed_folder_done)
    struct listed_folder folder = {row, exempt, handle, NAME_LIST_INIT};
    const json_t *present = json_object_get(row->saved, "present");
    const bool was_listed = json_object_get(row->saved, "names") != NULL;
    const int r =
        present || was_listed ? name_list_read_up_to(handle, READ_NAMES_MAXIMUM, &folder.list) : 0;

    find_absent_files(&folder, present);
    if (was_listed && r < 0)
        file_row_note(row, row->path, DIFFERENCE_UNREADABLE, row->if_changed,
                      "%s can't be listed to compare it", row->path);
    else if (was_listed)
        find_other_names(&folder);
}

bool folder_is_empty(int handle)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    return name_list_read_up_to(handle, 1, &list) == 0 && list.count == 0;
}
