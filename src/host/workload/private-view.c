/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/private-view.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/mount.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "data/store/kept-names.h"
#include "host/files/path.h"
#include "host/files/rootfs.h"
#include "host/state/remap.h"
#include "host/workload/own-files.h"

/* Links to deleted files have to be on the mount of these files, and come from the snapshot. */
static bool is_hidden_name(const struct covered_directory *directory, const char *name)
{
    return json_object_get(directory->hidden, name) || text_starts_with(name, KEPT_NAME_PREFIX) ||
           text_starts_with(name, LINK_REMAP_PREFIX);
}

/* Returns NULL if there is no such file. A file server that doesn't answer must not block this. */
static json_t *identify_entry(int directory, const char *name, bool *ret_is_directory)
{
    struct statx st;

    if (statx(directory, name,
              AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC,
              STATX_TYPE | STATX_INO, &st) < 0)
        return NULL;
    *ret_is_directory = S_ISDIR(st.stx_mode);
    return json_sprintf("%u:%u:%llu", st.stx_dev_major, st.stx_dev_minor, st.stx_ino);
}

static void remove_mount_point(const struct covered_directory *directory, const char *name)
{
    if (unlinkat(directory->cover, name, 0) < 0 && errno == EISDIR)
        (void)unlinkat(directory->cover, name, AT_REMOVEDIR);
}

static void unmount_entry(struct private_view *view, struct covered_directory *directory,
                          const char *name)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory->path, name);

    /* Several mounts can be on top of each other. */
    while (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0) {
    }
    remove_mount_point(directory, name);
    (void)json_object_del(directory->mounted, name);
    view->mounts--;
}

/* Skips an entry that is gone or can't be mounted, and a name that the workload has used first. */
static int mount_entry(struct private_view *view, struct covered_directory *directory,
                       const char *name)
{
    CLEANUP(close_fd)
    int tree = (int)syscall(SYS_open_tree, directory->real, name,
                            OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE |
                                AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT);
    bool is_directory = false;
    json_auto_t *identity = tree < 0 ? NULL : identify_entry(tree, "", &is_directory);
    int r;

    if (!identity)
        return errno == ENOENT || errno == EACCES || errno == EINVAL || errno == ENOTCONN ? 0
                                                                                          : -errno;
    if (view->mounts >= PRIVATE_VIEW_MOUNTS_MAXIMUM)
        return -EMLINK;
    /* The mount point of a file is a link that leads nowhere. So the workload never finds an empty
     * file there. */
    if (is_directory ? mkdirat(directory->cover, name, 0555) < 0
                     : symlinkat("/proc/0/0", directory->cover, name) < 0)
        return errno == EEXIST ? 0 : -errno;
    if (syscall(SYS_move_mount, tree, "", directory->cover, name, MOVE_MOUNT_F_EMPTY_PATH) < 0) {
        r = errno == ENOENT || errno == EINVAL || errno == ELOOP ? 0 : -errno;
        remove_mount_point(directory, name);
        return r;
    }
    (void)json_object_set_nocheck(directory->mounted, name, identity);
    view->mounts++;
    return 0;
}

static int update_entry(struct private_view *view, struct covered_directory *directory,
                        const char *name)
{
    const json_t *mounted = json_object_get(directory->mounted, name);
    CLEANUP(free_ptr) char *path = path_join(directory->path, name);
    bool is_directory;
    json_auto_t *real = mounted ? identify_entry(directory->real, name, &is_directory) : NULL;

    if (is_hidden_name(directory, name) || json_equal(mounted, real))
        return 0;
    if (mounted)
        unmount_entry(view, directory, name);
    return path_holder_has_created(&view->holder, directory->real, path)
               ? 0
               : mount_entry(view, directory, name);
}

/* Updates the entries with the names that the open directory `listed` has. */
static int update_listed_entries(struct private_view *view, struct covered_directory *directory,
                                 int listed)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r = name_list_read(listed, &list);

    path_holder_forget(&view->holder);
    for (size_t i = 0; r == 0 && i < list.count; i++)
        r = update_entry(view, directory, list.names[i]);
    return r;
}

static void handle_change(struct private_view *view, const struct inotify_event *event)
{
    for (size_t i = 0; i < view->count; i++) {
        struct covered_directory *directory = &view->directories[i];

        if (event->mask & IN_Q_OVERFLOW) {
            (void)update_listed_entries(view, directory, directory->cover);
            (void)update_listed_entries(view, directory, directory->real);
        } else if (event->wd == directory->watch && event->len > 0) {
            (void)update_entry(view, directory, event->name);
        }
    }
}

void private_view_update(struct private_view *view)
{
    _Alignas(struct inotify_event) char events[16384];
    ssize_t length = read(view->events, events, sizeof events);

    path_holder_forget(&view->holder);
    for (ssize_t at = 0; at < length;) {
        const struct inotify_event *event = (const void *)(events + at);

        handle_change(view, event);
        at += (ssize_t)(sizeof *event + event->len);
    }
}

/* Mounts a tmpfs with the owner, the mode and the restrictions of the real directory on it. */
static int mount_cover(struct covered_directory *directory)
{
    CLEANUP(close_fd) int tmpfs = -1;
    struct statvfs system;
    struct stat st;

    if (fstat(directory->real, &st) < 0 || fstatvfs(directory->real, &system) < 0)
        return -errno;
    tmpfs = mount_make_tmpfs(OWN_FILES_MOUNT_SOURCE, "50%", "0700",
                             (system.f_flag & ST_NOSUID ? MOUNT_ATTR_NOSUID : 0) |
                                 (system.f_flag & ST_NODEV ? MOUNT_ATTR_NODEV : 0) |
                                 (system.f_flag & ST_NOEXEC ? MOUNT_ATTR_NOEXEC : 0));
    if (tmpfs < 0)
        return tmpfs;
    directory->cover = openat(tmpfs, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory->cover < 0 || fchown(directory->cover, st.st_uid, st.st_gid) < 0 ||
        fchmod(directory->cover, st.st_mode & 07777) < 0 ||
        syscall(SYS_move_mount, tmpfs, "", directory->real, "",
                MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) < 0)
        return -errno;
    return 0;
}

static int cover_directory(struct private_view *view, struct covered_directory *directory)
{
    CLEANUP(free_ptr) char *link = NULL;
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r;

    directory->real = file_open_beneath(view->root, directory->path + 1, O_RDONLY | O_DIRECTORY, 0);
    if (directory->real < 0)
        return directory->real;
    /* The watch comes before the list, so that no change is missed. */
    link = text_format("/proc/self/fd/%d", directory->real);
    directory->watch = inotify_add_watch(view->events, link, IN_CREATE | IN_DELETE | IN_MOVE);
    if (directory->watch < 0)
        return -errno;
    r = name_list_read(directory->real, &list);
    path_holder_forget(&view->holder);
    if (r == 0)
        r = mount_cover(directory);
    for (size_t i = 0; r == 0 && i < list.count; i++)
        r = update_entry(view, directory, list.names[i]);
    return r;
}

static int compare_covered_paths(const void *a, const void *b)
{
    return strcmp(((const struct covered_directory *)a)->path,
                  ((const struct covered_directory *)b)->path);
}

/* Lists the directories of the paths, each after those above it. */
static int list_directories(struct private_view *view, const json_t *paths, struct error *error)
{
    for (size_t i = 0; i < json_array_size(paths); i++) {
        const char *path = json_string_value(json_array_get(paths, i));
        CLEANUP(free_ptr) char *parent = path_parent(path);
        size_t n = 0;

        while (n < view->count && !text_equal(view->directories[n].path, parent))
            n++;
        if (n == PRIVATE_VIEW_DIRECTORIES_MAXIMUM)
            return error_set(error, "namespace-setup", 0, "They are in more than %zu directories",
                             n);
        if (n == view->count)
            view->directories[view->count++] = (struct covered_directory){
                .path = STEAL_PTR(parent),
                .real = -1,
                .cover = -1,
                .hidden = json_object(),
                .mounted = json_object(),
            };
        (void)json_object_set_new(view->directories[n].hidden, path_name(path), json_true());
    }
    qsort(view->directories, view->count, sizeof *view->directories, compare_covered_paths);
    return 0;
}

const struct covered_directory *private_view_find(const struct private_view *view, const char *path)
{
    CLEANUP(free_ptr) char *parent = path_parent(path);

    for (size_t i = 0; i < view->count; i++) {
        if (text_equal(view->directories[i].path, parent))
            return &view->directories[i];
    }
    return NULL;
}

/* Where a process is. setns(2) changes all three. */
struct position {
    int namespace, root, directory;
};

static void position_done(struct position *position)
{
    close_fd(&position->namespace);
    close_fd(&position->root);
    close_fd(&position->directory);
}

static int position_read(struct position *position, struct error *error)
{
    position->namespace = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
    position->root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    position->directory = open(".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (position->namespace < 0 || position->root < 0 || position->directory < 0)
        return error_set(error, "namespace-setup", errno, "Can't open the mount namespace");
    return 0;
}

static int position_enter(const struct position *position, struct error *error)
{
    if (setns(position->namespace, CLONE_NEWNS) < 0 || fchdir(position->root) < 0 ||
        chroot(".") < 0 || fchdir(position->directory) < 0)
        return error_set(error, "namespace-setup", errno, "Can't enter a mount namespace");
    return 0;
}

static int enter_view_root(const struct private_view *view, struct error *error)
{
    return position_enter(&(struct position){view->namespace, view->root, view->root}, error);
}

static int build_view(struct private_view *view, struct error *error)
{
    CLEANUP(position_done) struct position inside;
    int r = position_read(&inside, error);

    if (r < 0)
        return r;
    view->namespace = steal_fd(&inside.namespace);
    view->root = steal_fd(&inside.root);
    /* MS_SLAVE: later mounts of the machine still appear here, but ours don't appear there. */
    if (mount("none", "/", NULL, MS_REC | MS_SLAVE, NULL) < 0)
        return error_set(error, "namespace-setup", errno, "Can't separate the mounts");
    view->events = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    if (view->events < 0)
        return error_set(error, "namespace-setup", errno, "Can't watch directories (inotify)");
    for (size_t i = 0; i < view->count; i++) {
        const char *path = view->directories[i].path;

        r = cover_directory(view, &view->directories[i]);
        if (r == -EMLINK)
            return error_set(error, "namespace-setup", 0, "%s has more than %d entries", path,
                             PRIVATE_VIEW_MOUNTS_MAXIMUM);
        if (r < 0)
            return error_set(error, "namespace-setup", r, "Can't mount a tmpfs on %s", path);
    }
    return 0;
}

DEFINE_CLEANUP(free_view, struct private_view *, private_view_free)

int private_view_new(const json_t *paths, const char *also, struct path_holder holder,
                     struct private_view **ret_view, struct error *error)
{
    CLEANUP(free_view) struct private_view *view = allocate(sizeof *view);
    CLEANUP(position_done) struct position outside;
    const struct covered_directory *covered;
    int back, r = position_read(&outside, error);

    view->namespace = view->root = view->events = -1;
    view->holder = holder;
    if (r == 0)
        r = list_directories(view, paths, error);
    if (r < 0)
        return r;
    if (also && (covered = private_view_find(view, also)))
        (void)json_object_set_new(covered->hidden, path_name(also), json_true());
    if (unshare(CLONE_NEWNS) < 0)
        return error_set(error, "namespace-setup", errno, "Can't create a mount namespace");
    r = build_view(view, error);
    back = position_enter(&outside, r < 0 ? NULL : error);
    if (r < 0 || back < 0)
        return r < 0 ? r : back;
    *ret_view = STEAL_PTR(view);
    return 0;
}

void private_view_free(struct private_view *view)
{
    if (!view)
        return;
    for (size_t i = 0; i < view->count; i++) {
        struct covered_directory *directory = &view->directories[i];

        free(directory->path);
        close_fd(&directory->real);
        close_fd(&directory->cover);
        json_decref(directory->hidden);
        json_decref(directory->mounted);
    }
    path_holder_done(&view->holder);
    close_fd(&view->events);
    close_fd(&view->root);
    close_fd(&view->namespace);
    free(view);
}

int private_view_call(const struct private_view *view, int (*function)(void *, struct error *),
                      void *context, struct error *error)
{
    CLEANUP(position_done) struct position outside;
    int back, r = position_read(&outside, error);

    if (r < 0)
        return r;
    r = enter_view_root(view, error);
    if (r == 0)
        r = function(context, error);
    back = position_enter(&outside, r < 0 ? NULL : error);
    return r < 0 ? r : back;
}

int private_view_enter(struct private_view *view, struct error *error)
{
    int r = enter_view_root(view, error);

    /* The directory with the log may be newer than the view. */
    for (size_t i = 0; r == 0 && i < view->count; i++)
        (void)update_listed_entries(view, &view->directories[i], view->directories[i].real);
    return r;
}

size_t private_view_descriptors(const struct private_view *view, int *ret_fds)
{
    size_t count = 0;

    if (!view)
        return 0;
    ret_fds[count++] = view->events;
    ret_fds[count++] = view->holder.socket;
    for (size_t i = 0; i < view->count; i++) {
        ret_fds[count++] = view->directories[i].real;
        ret_fds[count++] = view->directories[i].cover;
    }
    return count;
}

static int save_cover(const struct covered_directory *covered, int directory, const char *name,
                      struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    CLEANUP(close_fd) int archive = -1;
    const char *mounted;
    json_t *identity;
    int r;

    /* One call detaches the entries of others, too. */
    while (umount2(covered->path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0) {
    }
    json_object_foreach(covered->mounted, mounted, identity)
    {
        remove_mount_point(covered, mounted);
    }
    if (name_list_read(covered->cover, &list) == 0 && list.count == 0)
        return 0;
    archive = openat(directory, name, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (archive < 0)
        return error_set(error, "system", errno, "Can't create %s", name);
    r = tree_save(&(struct tree_source){.directory = covered->cover}, archive, NULL, error);
    if (r < 0)
        (void)unlinkat(directory, name, 0);
    return r;
}

int private_view_save(const struct private_view *view, int directory, struct error *error)
{
    int r = 0;

    /* The time limit of the restore was inherited. */
    interrupt_set_timeout(0);
    for (size_t i = view->count; r == 0 && i > 0; i--) {
        CLEANUP(free_ptr) char *name = text_format("private-%zu.tar", i);

        r = save_cover(&view->directories[i - 1], directory, name, error);
    }
    return r;
}
