/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names that CRIU and the restore create in the target beside the saved files: directories, sockets
 * and temporary names of deleted files. They may be in volumes. A socket that stays after a failure
 * would keep the target's own program from binding its address.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/container/restored.h"
#include "host/criu/images/images.h"
#include "host/files/impersonation.h"
#include "host/state/remap.h"
#include "operations/restore/container/target.h"

static int open_name(int root, const char *path)
{
    return file_open_in_root(root, path, O_PATH | O_NOFOLLOW, 0);
}

/* Adds a path if it doesn't exist, and returns whether it has. */
static bool add_if_missing(struct name_list *list, int root, const char *path)
{
    CLEANUP(close_fd) int fd = path && *path == '/' ? open_name(root, path) : -EINVAL;

    if (fd != -ENOENT || ARRAY_GROW(list->names, list->count) < 0)
        return false;
    list->names[list->count++] = text_copy(path);
    return true;
}

void target_leftovers_add_directories(struct target_leftovers *leftovers,
                                      const struct container_restore *restore)
{
    CLEANUP(free_ptr) char *path = text_copy_or_null(restore->request->marker);
    int root = restore->target.root;

    (void)add_if_missing(&leftovers->directories, root, RESTORED_IDENTITY_PATH);
    for (char *slash; path && (slash = strrchr(path, '/'));) {
        *slash = 0;
        if (!add_if_missing(&leftovers->directories, root, path))
            break;
    }
}

static void add_other_socket_names(struct name_list *list, const struct container_restore *restore)
{
    const json_t *names = json_object_get(snapshot_manifest(restore->common.snapshot), "names");

    for (size_t i = 0; i < json_array_size(names); i++) {
        const json_t *also = json_object_get(json_array_get(names, i), "also");

        for (size_t k = 0; k < json_array_size(also); k++) {
            CLEANUP(free_ptr) char *path = json_read_name(json_array_get(also, k));

            (void)add_if_missing(list, restore->target.root, path);
        }
    }
}

void target_leftovers_add_images(struct target_leftovers *leftovers,
                                 const struct container_restore *restore)
{
    int images = restore->common.images, root = restore->target.root;
    struct criu_file *files = NULL;
    size_t count = 0;

    /* Images that can't be read fail the restore before CRIU creates anything. */
    (void)criu_images_ghost_names(images, &leftovers->ghosts, NULL);
    leftovers->ghost_directories = remap_missing_directories(images, root);
    (void)criu_images_files(images, &files, &count, NULL);
    for (size_t i = 0; i < count; i++) {
        if (files[i].socket)
            (void)add_if_missing(&leftovers->sockets, root, files[i].name);
    }
    criu_files_free(files, count);
    add_other_socket_names(&leftovers->sockets, restore);
}

static void remove_if_of_type(int root, const char *path, mode_t type)
{
    const char *name = strrchr(path, '/') + 1;
    CLEANUP(free_ptr) char *parent = text_format("%.*s", (int)(name - path), path);
    CLEANUP(close_fd) int directory = file_open_in_root(root, parent, O_PATH | O_DIRECTORY, 0);
    struct stat st;

    if (directory >= 0 && fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
        (st.st_mode & S_IFMT) == type)
        (void)unlinkat(directory, name, type == S_IFDIR ? AT_REMOVEDIR : 0);
}

/* The snapshot names them, so only those are removed that the target's user may remove. */
static void remove_sockets(const struct name_list *list, const struct container_restore *restore)
{
    CLEANUP(impersonation_end) struct impersonation impersonation = IMPERSONATION_INIT;
    int r =
        impersonate_creator(&restore->target.ids, &restore->authority.credentials, &impersonation);

    for (size_t i = 0; r == 0 && i < list->count; i++)
        remove_if_of_type(restore->target.root, list->names[i], S_IFSOCK);
}

void target_leftovers_remove(struct target_leftovers *leftovers,
                             const struct container_restore *restore)
{
    int root = restore->target.root;

    remove_sockets(&leftovers->sockets, restore);
    /* CRIU may have been killed before it could remove these. No other restore uses the same names
     * (criu_images_rename_deleted()). */
    for (char **name = leftovers->ghosts; name && *name; name++)
        container_unlink(root, *name);
    remap_remove_directories(STEAL_PTR(leftovers->ghost_directories), root);
    for (size_t i = 0; i < leftovers->directories.count; i++)
        remove_if_of_type(root, leftovers->directories.names[i], S_IFDIR);
}

void target_leftovers_done(struct target_leftovers *leftovers)
{
    name_list_done(&leftovers->directories);
    name_list_done(&leftovers->sockets);
    criu_names_free(leftovers->ghosts);
    criu_names_free(leftovers->ghost_directories);
    *leftovers = (struct target_leftovers){0};
}
