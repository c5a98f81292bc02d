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
    struct buffer lost;             /* names of files that are no longer watched */
    bool changed;                   /* files.img has to be replaced */
};

/* Returns the part "/..2026_12_24_13_37_00.123456789…" of a path, or NULL. */
static char *find_dated_directory(const char *path)
{
    char *found = strstr(path, "/..");

    while (found && !(isdigit(found[3]) && strchr(found, '_')))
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

/* Replaces a name if necessary. Returns false if the target does not have the file. */
static bool follow_name(struct volume_files *files, char **name)
{
    const char *dated = *name && **name == '/' ? find_dated_directory(*name) : NULL;
    char *current;

    if (!dated || exists_in(files->root, *name))
        return true;
    current = find_current_file(files->root, *name, dated);
    if (!current)
        return false;
    free(*name);
    *name = current;
    files->changed = true;
    return true;
}

static void follow_watches(struct volume_files *files, Criu__Inotify *inotify)
{
    size_t kept = 0;

    for (size_t i = 0; i < inotify->n_watches; i++) {
        Criu__InotifyWatch *watch = inotify->watches[i];

        if (follow_name(files, &watch->file->path)) {
            inotify->watches[kept++] = watch;
            continue;
        }
        (void)buffer_printf(&files->lost, "%s%s", files->lost.length ? ", " : "",
                            watch->file->path);
        criu__inotify_watch__free_unpacked(watch, NULL);
        files->changed = true;
    }
    inotify->n_watches = kept;
}

static int copy_followed_entry(struct volume_files *files, Criu__FileEntry *entry,
                               struct buffer *out)
{
    if (entry->regular && !entry->regular->external &&
        !unlinked_files_contain(&files->unlinked, entry->id))
        (void)follow_name(files, &entry->regular->name);
    if (entry->inotify)
        follow_watches(files, entry->inotify);
    return image_append_file(out, entry);
}

static int copy_followed_files(struct volume_files *files, struct image *image, struct buffer *out)
{
    CLEANUP(image_free_file) Criu__FileEntry *entry = NULL;
    int more = 0, r = buffer_append(out, image->data, image->at);

    while (r == 0 && (more = image_next_file(image, &entry)) > 0)
        r = copy_followed_entry(files, entry, out);
    return r < 0 ? r : more;
}

int criu_images_follow_volumes(int directory, int root, char **ret_lost, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(IMAGE_MAXIMUM);
    struct volume_files files = {.root = root, .lost = BUFFER_INIT(4096)};
    int r = image_open(directory, "files.img", MAGIC_FILES, &image, error);

    if (r < 0)
        return r;
    r = unlinked_files_read(directory, &files.unlinked);
    if (r == 0)
        r = copy_followed_files(&files, &image, &out);
    unlinked_files_done(&files.unlinked);
    if (r < 0)
        r = error_set(error, "criu-images", r, "Can't decode files.img");
    else if (files.changed)
        r = image_replace_files(directory, &out, error);
    if (r == 0)
        *ret_lost = STEAL_PTR(files.lost.data);
    buffer_done(&files.lost);
    return r;
}
