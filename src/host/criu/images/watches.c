/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/watches.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "host/criu/images/message.h"
#include "host/criu/images/volumes.h"

struct watch_search {
    int root;
    struct postponed_watches *watches;
    bool out_of_memory;
};

static bool watches_path(const Criu__Inotify *inotify, const char *path)
{
    for (size_t i = 0; i < inotify->n_watches; i++) {
        if (text_equal(inotify->watches[i]->file->path, path))
            return true;
    }
    return false;
}

/* An instance can't have two watches of one file. */
static bool follow_watched_volumes(int root, Criu__Inotify *inotify)
{
    bool changed = false;

    for (size_t i = 0; i < inotify->n_watches; i++) {
        Criu__WatchedFile *file = inotify->watches[i]->file;
        CLEANUP(free_ptr) char *current = file->path ? volume_find_current(root, file->path) : NULL;

        if (!current || text_equal(current, file->path) || watches_path(inotify, current))
            continue;
        free(file->path);
        file->path = STEAL_PTR(current);
        changed = true;
    }
    return changed;
}

static bool is_missing_path(int root, const char *path)
{
    CLEANUP(close_fd)
    int fd = path && *path == '/' ? file_open_in_root(root, path, O_PATH, 0) : -EINVAL;

    return fd == -ENOENT || fd == -ENOTDIR;
}

static bool postpone_watch(struct watch_search *search, uint32_t file, Criu__InotifyWatch *watch,
                           uint32_t highest)
{
    struct postponed_watches *watches = search->watches;

    if (ARRAY_GROW(watches->list, watches->count) < 0) {
        search->out_of_memory = true;
        return false;
    }
    watches->list[watches->count++] = (struct postponed_watch){.path = text_copy(watch->file->path),
                                                               .file = file,
                                                               .number = watch->number,
                                                               .mask = watch->mask,
                                                               .highest = highest};
    criu__inotify_watch__free_unpacked(watch, NULL);
    return true;
}

static bool edit_watches(Criu__FileEntry *entry, void *context)
{
    struct watch_search *search = context;
    Criu__Inotify *inotify = entry->inotify;
    uint32_t highest = 0;
    size_t kept = 0;
    bool changed;

    if (!inotify)
        return false;
    changed = follow_watched_volumes(search->root, inotify);
    for (size_t i = 0; i < inotify->n_watches; i++)
        highest = inotify->watches[i]->number > highest ? inotify->watches[i]->number : highest;
    for (size_t i = 0; i < inotify->n_watches; i++) {
        Criu__InotifyWatch *watch = inotify->watches[i];

        if (is_missing_path(search->root, watch->file->path) &&
            postpone_watch(search, entry->id, watch, highest))
            changed = true;
        else
            inotify->watches[kept++] = watch;
    }
    inotify->n_watches = kept;
    return changed;
}

int criu_images_postpone_watches(int directory, int root, struct postponed_watches *watches,
                                 struct error *error)
{
    struct watch_search search = {.root = root, .watches = watches};
    int r = image_edit_files(directory, edit_watches, &search, error);

    return r == 0 && search.out_of_memory
               ? error_set(error, "out-of-memory", ENOMEM, "Too many watches in files.img")
               : r;
}

void postponed_watches_done(struct postponed_watches *watches)
{
    for (size_t i = 0; i < watches->count; i++)
        free(watches->list[i].path);
    free(watches->list);
    *watches = (struct postponed_watches){0};
}
