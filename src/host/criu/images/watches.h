/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches of inotify(7). CRIU finds each watched file by the path that it had at the checkpoint,
 * without symbolic links, and fails if that leads nowhere.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

struct postponed_watch {
    char *path;
    uint32_t file;         /* id of its inotify instance in files.img */
    uint32_t number, mask; /* as for inotify_add_watch(2) */
    uint32_t highest;      /* number among all watches of the instance */
};

struct postponed_watches {
    struct postponed_watch *list; /* those of one instance are adjacent */
    size_t count;
};

/*
 * Moves watches of files in a volume of the kubelet to the current files (volumes.h), and takes
 * those whose path is missing below `root` out of the images. `root` is "/" as the processes will
 * see it, though a restore may still add files. The caller frees `watches` with
 * postponed_watches_done(), also after a failure. "criu-images", "disk-full", "out-of-memory",
 * "system".
 */
int criu_images_postpone_watches(int directory, int root, struct postponed_watches *watches,
                                 struct error *error);
void postponed_watches_done(struct postponed_watches *watches);
