/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/remap.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/firewall.h"
#include "data/store/kept-names.h"
#include "host/criu/images/images.h"
#include "host/files/path.h"

/* JSON can only hold names that are valid UTF-8. */
static bool is_text(const char *name)
{
    CLEANUP(free_ptr) char *text = text_to_utf8(name);

    return text_equal(name, text);
}

/* Finds another permanent name of the same file in the same directory, or returns NULL. Names that
 * belong to another snapshot don't count. */
static char *find_sibling(const char *prefix, const char *path)
{
    int length = (int)(path_name(path) - path);
    CLEANUP(free_ptr) char *parent = text_format("%s%.*s", prefix, length, path);
    CLEANUP(free_ptr) char *whole = text_format("%s%s", prefix, path);
    CLEANUP(close_directory) DIR *directory = opendir(parent);
    struct stat wanted, st;
    struct dirent *entry;

    if (!directory || lstat(whole, &wanted) < 0)
        return NULL;
    while ((entry = readdir(directory))) {
        if (entry->d_ino == wanted.st_ino && !text_starts_with(entry->d_name, LINK_REMAP_PREFIX) &&
            !text_starts_with(entry->d_name, KEPT_NAME_PREFIX) && is_text(entry->d_name) &&
            fstatat(dirfd(directory), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
            st.st_dev == wanted.st_dev && st.st_ino == wanted.st_ino)
            return text_format("%.*s%s", length, path, entry->d_name);
    }
    return NULL;
}

/* Returns an unused name in the directory of `path`. */
static char *find_unused_name(const struct remap_request *request, const char *path)
{
    const char *part = path_name(path);

    for (unsigned attempt = 0;; attempt++) {
        CLEANUP(free_ptr)
        char *name =
            text_format("%.*s" KEPT_NAME_PREFIX "%s-%s-%s.%u", (int)(part - path), path,
                        request->id, request->version, part + strlen(LINK_REMAP_PREFIX), attempt);
        CLEANUP(free_ptr) char *whole = text_format("%s%s", request->prefix, name);

        if (faccessat(AT_FDCWD, whole, F_OK, AT_SYMLINK_NOFOLLOW) < 0)
            return STEAL_PTR(name);
    }
}

static json_t *choose_names(const struct remap_request *request, char **names)
{
    json_t *list = json_array();

    for (char **name = names; *name; name++) {
        CLEANUP(free_ptr) char *kept = NULL;

        if ((*name)[0] != '/' || !text_starts_with(path_name(*name), LINK_REMAP_PREFIX) ||
            (request->skip && text_starts_with(*name, request->skip)))
            continue;
        /* An existing name is preferred, because a new link stays among the user's files until the
         * snapshot is deleted. */
        kept = find_sibling(request->prefix, *name);
        if (!kept)
            kept = find_unused_name(request, *name);
        (void)json_array_append_new(list, json_build("{ss ss}", "path", *name, "kept", kept));
    }
    return list;
}

static bool is_created_name(const json_t *entry)
{
    return text_starts_with(path_name(json_member_text(entry, "kept")), KEPT_NAME_PREFIX);
}

static int create_links(const struct remap_request *request, const json_t *list,
                        struct error *error)
{
    json_auto_t *ours = json_array();
    int r = 0;

    /* A listed firewall table is removed with the snapshot. CRIU before 4.1 names it by a process
     * id, so a later snapshot may have a table of the same name. Such a name is not listed. */
    if (request->firewall &&
        strspn(request->firewall, FIREWALL_PREFIX "0123456789") != strlen(request->firewall))
        (void)json_array_append_new(ours, json_string(request->firewall));
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (is_created_name(json_array_get(list, i)))
            (void)json_array_append(ours, json_object_get(json_array_get(list, i), "kept"));
    }
    /* The snapshot lists the links before they exist, so that they can be removed even if this
     * process is killed. */
    if (json_array_size(ours) > 0)
        r = kept_names_write(request->snapshot, ours, error);
    for (size_t i = 0; r == 0 && i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        CLEANUP(free_ptr)
        char *from = text_format("%s%s", request->prefix, json_member_text(entry, "path"));
        CLEANUP(free_ptr)
        char *to = text_format("%s%s", request->prefix, json_member_text(entry, "kept"));

        if (is_created_name(entry) && linkat(AT_FDCWD, from, AT_FDCWD, to, 0) < 0)
            r = error_set(error, "remap", errno,
                          "Can't create a permanent link to the deleted file %s",
                          json_member_text(entry, "path"));
    }
    return r;
}

int remap_save_names(const struct remap_request *request, json_t **ret_list, struct error *error)
{
    char **names = NULL;
    json_t *list;
    int r = criu_images_file_names(request->images, &names, error);

    if (r < 0)
        return r;
    list = choose_names(request, names);
    criu_names_free(names);
    r = create_links(request, list, error);
    if (r < 0)
        json_decref(list);
    else
        *ret_list = list;
    return r;
}

static bool is_same_file(const char *a, const char *b)
{
    struct stat first, second;
    bool known = lstat(a, &first) == 0 && lstat(b, &second) == 0;

    return known && first.st_dev == second.st_dev && first.st_ino == second.st_ino;
}

int remap_restore_links(const json_t *list, struct error *error)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        const char *path = json_member_text(entry, "path"), *kept = json_member_text(entry, "kept");

        if (!text_starts_with(path_name(path), LINK_REMAP_PREFIX) || kept[0] != '/')
            return error_set(error, "snapshot-manifest", EBADMSG,
                             "A remapped file has an invalid name");
        /* CRIU removes each link once it has opened it. An existing link to the same file is left
         * from a restore that was killed. */
        if (linkat(AT_FDCWD, kept, AT_FDCWD, path, 0) < 0 &&
            !(errno == EEXIST && is_same_file(kept, path)))
            return error_set(error, "remap", errno, "Can't restore %s", path);
    }
    return 0;
}

void remap_remove_links(const json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        const char *path = json_member_text(entry, "path");

        /* CRIU's names are not unique: another checkpoint may use this one for another file. */
        if (text_starts_with(path_name(path), LINK_REMAP_PREFIX) &&
            is_same_file(json_member_text(entry, "kept"), path))
            (void)unlink(path);
    }
}

void remap_remove_ghosts(int images)
{
    char **names = NULL;

    if (criu_images_ghost_names(images, &names, NULL) < 0)
        return;
    for (char **name = names; *name; name++) {
        if ((*name)[0] == '/')
            (void)unlink(*name);
    }
    criu_names_free(names);
}

static size_t count_directories(char **names)
{
    size_t count = 0;

    for (char **name = names; *name; name++) {
        for (const char *slash = strchr(*name, '/'); slash; slash = strchr(slash + 1, '/'))
            count++;
    }
    return count;
}

char **remap_missing_directories(int images, int root)
{
    char **ghosts = NULL, **directories;
    size_t count = 0;

    if (criu_images_ghost_names(images, &ghosts, NULL) < 0)
        return NULL;
    directories = allocate((count_directories(ghosts) + 1) * sizeof *directories);
    for (char **ghost = ghosts; *ghost; ghost++) {
        int fd = -ENOENT;

        for (char *slash = strrchr(*ghost, '/'); slash && slash != *ghost;
             slash = strrchr(*ghost, '/')) {
            *slash = 0;
            fd = file_open_in_root(root, *ghost, O_PATH, 0);
            if (fd != -ENOENT)
                break;
            directories[count++] = text_copy(*ghost);
        }
        close_fd(&fd);
    }
    criu_names_free(ghosts);
    return directories;
}

void remap_remove_directories(char **directories, int root)
{
    for (char **name = directories; name && *name; name++) {
        size_t length = (size_t)(path_name(*name) - *name);
        CLEANUP(free_ptr) char *parent = text_format("%.*s", (int)length, *name);
        CLEANUP(close_fd) int fd = file_open_in_root(root, parent, O_PATH | O_DIRECTORY, 0);

        if (fd >= 0)
            (void)unlinkat(fd, path_name(*name), AT_REMOVEDIR);
    }
    criu_names_free(directories);
}
