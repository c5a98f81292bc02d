/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/compare-paths.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/name-list.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "host/reads/compare.h"
#include "host/reads/names.h"

/* Sockets, pipes and devices come and go with the programs that serve them. */
const char *read_path_type(mode_t mode)
{
    if (S_ISDIR(mode))
        return READ_TYPE_FOLDER;
    return S_ISREG(mode) ? "file" : S_ISLNK(mode) ? "link" : READ_TYPE_NONE;
}

json_t *read_path_rights(mode_t mode, uid_t owner, gid_t group)
{
    return json_sprintf("%o %u:%u", mode & 0777, owner, group);
}

bool read_path_is_exempt(const json_t *patterns, const char *path)
{
    for (size_t i = 0; path && i < json_array_size(patterns); i++) {
        CLEANUP(free_ptr) char *pattern = json_read_name(json_array_get(patterns, i));

        if (pattern && fnmatch(pattern, path, FNM_LEADING_DIR) == 0)
            return true;
    }
    return false;
}

struct listed_folder {
    const json_t *entry, *exempt;
    const char *path;
    int fd;
};

/* A package is recognised by its __init__.py, so only if it `is_there`. */
static bool is_python_module(const struct listed_folder *folder, const char *name, bool is_there)
{
    static const char *const modules[] = {"*.py",        "*.pyc",      "*.so", "*.pth",
                                          "*.dist-info", "*.egg-info", NULL};
    CLEANUP(free_ptr) char *package = text_format("%s/__init__.py", name);

    return pattern_matches_any(name, modules) ||
           (is_there && faccessat(folder->fd, package, F_OK, AT_SYMLINK_NOFOLLOW) == 0);
}

/* Without these members, all names count. */
static bool is_name_of_interest(const struct listed_folder *folder, const char *name, bool is_there)
{
    const json_t *endings = json_object_get(folder->entry, "endings");

    for (size_t i = 0; i < json_array_size(endings); i++) {
        CLEANUP(free_ptr) char *ending = json_read_name(json_array_get(endings, i));

        if (!ending || text_ends_with(name, ending))
            return true;
    }
    return json_object_get(folder->entry, "modules") ? is_python_module(folder, name, is_there)
                                                     : !endings;
}

static char *describe_other_name(const struct listed_folder *folder, const char *name, bool is_new)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", folder->path[1] ? folder->path : "", name);
    struct stat st;

    if (read_path_is_exempt(folder->exempt, path) || read_names_is_log(path) ||
        read_names_is_bytecode(path) || read_names_classify(NULL, path, false) != READ_COUNTS ||
        read_names_is_of_stasis(path) || !is_name_of_interest(folder, name, is_new) ||
        (is_new && (fstatat(folder->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
                    text_equal(read_path_type(st.st_mode), READ_TYPE_NONE))))
        return NULL;
    return text_format(is_new ? "%s is new" : "%s is gone", path);
}

static void collect_names(json_t *set, const json_t *names, json_t *value)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        CLEANUP(free_ptr) char *name = json_read_name(json_array_get(names, i));

        if (name)
            (void)json_object_set_nocheck(set, name, value);
    }
}

static char *compare_folder_names(const json_t *entry, const json_t *exempt, const char *path,
                                  int handle)
{
    CLEANUP(close_fd) int fd = openat(handle, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct listed_folder folder = {entry, exempt, path, fd};
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    json_auto_t *expected = json_object();
    json_t *is_required;
    char *difference = NULL;
    const char *name;

    if (fd < 0 || name_list_read_up_to(fd, READ_NAMES_MAXIMUM, &list) < 0)
        return text_format("%s can't be listed to compare it", path);
    collect_names(expected, json_object_get(entry, "names"), json_true());
    collect_names(expected, json_object_get(entry, "written"), json_false());
    for (size_t i = 0; !difference && i < list.count; i++)
        if (json_object_del(expected, list.names[i]) < 0)
            difference = describe_other_name(&folder, list.names[i], true);
    json_object_foreach(expected, name, is_required)
    {
        if (!difference && json_is_true(is_required))
            difference = describe_other_name(&folder, name, false);
    }
    return difference;
}

static int compare_name_with_listed(const void *name, const void *listed)
{
    return strcmp(name, *(char *const *)listed);
}

/* A listing needs no inodes, which a new machine would have to read from its disk. */
static char *find_absent_file(const json_t *present, const json_t *exempt, const char *folder,
                              int handle)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    (void)name_list_read_up_to(handle, READ_NAMES_MAXIMUM, &list);
    for (size_t i = 0; i < json_array_size(present); i++) {
        CLEANUP(free_ptr) char *name = json_read_name(json_array_get(present, i)), *path = NULL;

        if (!name || strchr(name, '/'))
            return text_copy(READ_FILES_NAME " has an invalid path");
        if ((list.count > 0 && bsearch(name, (void *)list.names, list.count, sizeof *list.names,
                                       compare_name_with_listed)) ||
            faccessat(handle, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0)
            continue;
        path = text_format("%s/%s", folder, name);
        if (!read_path_is_exempt(exempt, path) &&
            read_names_classify(NULL, path, false) == READ_COUNTS)
            return text_format("%s is gone", path);
    }
    return NULL;
}

static char *compare_folder(const json_t *entry, const json_t *exempt, const char *path, int handle,
                            const struct stat *st)
{
    const json_t *present = json_object_get(entry, "present");
    char *difference = NULL;

    if (read_file_has_stamp(entry, handle, path, st))
        return NULL;
    if (present)
        difference = find_absent_file(present, exempt, path, handle);
    return difference || !json_object_get(entry, "names")
               ? difference
               : compare_folder_names(entry, exempt, path, handle);
}

static char *compare_link_target(const json_t *entry, const char *path, int handle)
{
    CLEANUP(free_ptr) char *former = json_read_name(json_object_get(entry, "target"));
    char target[PATH_MAX + 1] = {0};

    return readlinkat(handle, "", target, PATH_MAX) > 0 && text_equal(target, former)
               ? NULL
               : text_format("%s leads to %s now, and no longer to %s", path, target,
                             former ? former : "");
}

char *read_path_find_difference(const json_t *entry, const json_t *exempt, int root)
{
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "path"));
    const char *type = json_member_text(entry, "type");
    const json_t *former_rights = json_object_get(entry, "rights");
    const bool is_missing = text_equal(type, READ_TYPE_NONE), is_link = text_equal(type, "link");
    CLEANUP(close_fd) int handle = -1;
    json_auto_t *rights = NULL;
    struct stat st = {0};

    if (!path || *path != '/')
        return text_copy(READ_FILES_NAME " has an invalid path");
    handle = file_open_in_root(root, path, O_PATH | (is_missing || is_link ? O_NOFOLLOW : 0), 0);
    if (handle == -EACCES && (is_missing || former_rights))
        return NULL;
    if (handle >= 0 ? fstat(handle, &st) < 0
                    : handle != -ENOENT && handle != -ENOTDIR && handle != -ENAMETOOLONG &&
                          handle != -ELOOP)
        return text_format("%s can't be read to compare it", path);
    if (!st.st_mode && json_object_get(entry, "optional"))
        return NULL;
    if (!text_equal(type, read_path_type(st.st_mode)))
        return text_format("%s %s", path,
                           !st.st_mode ? "is gone"
                           : is_missing || text_equal(type, READ_TYPE_UNKNOWN)
                               ? "is new"
                               : "has been replaced");
    rights = former_rights ? read_path_rights(st.st_mode, st.st_uid, st.st_gid) : NULL;
    if (rights && !json_equal(rights, former_rights))
        return text_format("%s has another owner or other permissions", path);
    if (is_link)
        return compare_link_target(entry, path, handle);
    return S_ISDIR(st.st_mode) ? compare_folder(entry, exempt, path, handle, &st) : NULL;
}
