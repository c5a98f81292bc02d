/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/volumes.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/message.h"
#include "host/criu/images/remapped.h"

struct volume_files {
    int root;
    struct unlinked_files unlinked; /* CRIU creates these again */
};

/* Returns the part "/..2026_12_24_13_37_00.123456789…" of a path, or NULL. */
static char *find_dated_directory(const char *path)
{
    char *found = strstr(path, "/..");

    while (found && !isdigit((unsigned char)found[3]))
        found = strstr(found + 1, "/..");
    return found;
}

static bool exists_in(int root, const char *path)
{
    CLEANUP(close_fd) int fd = file_open_in_root(root, path, O_PATH | O_CLOEXEC, 0);

    return fd >= 0;
}

/* Returns the name of the same file in the target, or NULL. `dated` is the part of `path` that
 * differs. */
static char *find_current_file(int root, const char *path, const char *dated)
{
    CLEANUP(free_ptr) char *link = text_format("%.*s/..data", (int)(dated - path), path);
    CLEANUP(close_fd) int fd = file_open_in_root(root, link, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0);
    const char *rest = strchr(dated + 1, '/');
    char directory[NAME_MAX + 1];
    ssize_t length = fd < 0 ? -1 : readlinkat(fd, "", directory, NAME_MAX);
    char *current;

    if (length <= 0 || memchr(directory, '/', (size_t)length))
        return NULL;
    directory[length] = 0;
    current = text_format("%.*s/%s%s", (int)(dated - path), path, directory, rest ? rest : "");
    if (!exists_in(root, current))
        free(STEAL_PTR(current));
    return current;
}

char *volume_find_current(int root, const char *path)
{
    const char *dated = *path == '/' ? find_dated_directory(path) : NULL;

    return dated ? find_current_file(root, path, dated) : NULL;
}

static bool follow_open_file(Criu__FileEntry *entry, void *context)
{
    const struct volume_files *files = context;
    Criu__RegularFile *file = entry->regular;
    CLEANUP(free_ptr) char *current = NULL;

    if (!file || file->external || unlinked_files_contain(&files->unlinked, entry->id))
        return false;
    current = volume_find_current(files->root, file->name);
    if (!current || exists_in(files->root, file->name))
        return false;
    free(file->name);
    file->name = STEAL_PTR(current);
    return true;
}

int criu_images_follow_volumes(int directory, int root, struct error *error)
{
    struct volume_files files = {.root = root};
    int r = unlinked_files_read(directory, &files.unlinked);

    r = r < 0 ? error_set(error, "criu-images", r, "Can't decode remap-fpath.img")
              : image_edit_files(directory, follow_open_file, &files, error);
    unlinked_files_done(&files.unlinked);
    return r;
}
