/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches of inotify whose files were missing before CRIU started (host/criu/images/watches.h). The
 * restore has brought some of these files back by now. For the others, a process gets the events
 * that it would have got while running: the file was deleted, and the watch has ended. So it can
 * watch its own path again, whose symbolic links only it knows.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/thread-id.h"
#include "base/proc/tree.h"
#include "host/criu/images/open-descriptors.h"
#include "host/state/enter.h"
#include "operations/restore/steps.h"

/* From <linux/inotify.h>, which can't be included beside <sys/inotify.h>. */
#define INOTIFY_SET_NEXT_NUMBER _IOW('I', 0, int32_t)

struct watch_additions {
    const struct restore *restore;
    struct open_descriptors descriptors;
    struct process_tree tree;
    int root;
    struct similar_notes gone;
};

/* Returns a copy of the descriptor, or -ENOENT if no process has the instance. */
static int open_instance(const struct watch_additions *additions, uint32_t file)
{
    const struct open_descriptor *open = open_descriptors_first(&additions->descriptors, file);

    for (size_t i = 0; open && i < additions->tree.count; i++) {
        const struct process *owner = &additions->tree.processes[i];
        CLEANUP(close_fd) int copy = -1;
        CLEANUP(free_ptr) char *kind = NULL;

        if (restore_saved_pid(additions->restore, owner) != (pid_t)open->process)
            continue;
        copy = process_copy_descriptor(owner->pid, (int)open->descriptor);
        if (copy < 0)
            return copy;
        /* Images may be forged, and to a device the ioctl would mean something else. */
        kind = fd_path(copy);
        return text_equal(kind, "anon_inode:inotify") ? steal_fd(&copy) : -EBADMSG;
    }
    return -ENOENT;
}

static int watch_open_file(int instance, const struct postponed_watch *watch, int file)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", file);

    return ioctl(instance, INOTIFY_SET_NEXT_NUMBER, (unsigned long)watch->number) < 0 ||
                   inotify_add_watch(instance, link,
                                     (watch->mask & IN_ALL_EVENTS) | IN_MASK_CREATE) < 0
               ? -errno
               : 0;
}

/* A memory file has no name, so the kernel deletes it when it is closed. */
static int end_watch(int instance, const struct postponed_watch *watch)
{
    CLEANUP(close_fd) int file = memfd_create("gone", MFD_CLOEXEC);

    return file < 0 ? -errno : watch_open_file(instance, watch, file);
}

static int add_postponed_watch(struct watch_additions *additions,
                               const struct postponed_watch *watch)
{
    CLEANUP(close_fd) int instance = open_instance(additions, watch->file);
    /* Without symbolic links, which a snapshot could point to files that it may not read. */
    CLEANUP(close_fd) int file = file_open_beneath(additions->root, watch->path + 1, O_PATH, 0);
    int r = instance < 0 ? instance : file < 0 ? -EEXIST : watch_open_file(instance, watch, file);

    /* There is no such file, or another watch of the instance has it. */
    if (r == -EEXIST) {
        similar_notes_add(&additions->gone,
                          "%s is gone, so the watch of it has ended as after a deletion",
                          watch->path);
        r = end_watch(instance, watch);
    }
    /* A new watch must not get a number for which the process has yet to read events. */
    if (r == 0 && ioctl(instance, INOTIFY_SET_NEXT_NUMBER, (unsigned long)watch->highest + 1) < 0)
        r = -errno;
    return r;
}

int restore_add_watches(const struct restore *restore, struct error *error)
{
    struct watch_additions additions = {.restore = restore, .tree = PROCESS_TREE_INIT};
    int r;

    if (restore->watches.count == 0)
        return 0;
    additions.root = open_root_of(restore->namespace_pid);
    r = additions.root < 0
            ? error_set(error, "process-gone", errno, "Can't open the root directory of the copy")
            : open_descriptors_read(restore->images, &additions.descriptors, error);
    if (r == 0)
        r = restore_read_tree(restore, &additions.tree, error);
    for (size_t i = 0; r == 0 && i < restore->watches.count; i++) {
        r = add_postponed_watch(&additions, &restore->watches.list[i]);
        if (r < 0)
            r = error_set(error, "system", r, "Can't restore the watch of %s",
                          restore->watches.list[i].path);
    }
    similar_notes_report(&additions.gone, restore->options->reporter, "watch-ended");
    open_descriptors_done(&additions.descriptors);
    process_tree_done(&additions.tree);
    close_fd(&additions.root);
    return r;
}
