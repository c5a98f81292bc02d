/* SPDX-License-Identifier: Apache-2.0 */
/*
 * fanotify(7) reports every name that appears or disappears on a file system, with the process that
 * did it. That pid is as the reader's pid namespace sees it, so it is 0 for all processes outside
 * the workload. A mark for a whole file system, unlike one for a directory, also covers directories
 * that exist already at any depth, and doesn't prevent an unmount.
 *
 * The kernel merges events of one process for one name, and their order is lost then. So an event
 * only removes a path if the path is really gone, or if another program has created it anew. A path
 * that the event also creates stays until the list is pruned: a later event may still rename it.
 */
#include "host/workload/own-files-watch.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc-document.h"
#include "base/basic/json-build.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/mounts.h"
#include "host/files/path.h"
#include "host/files/period.h"
#include "host/workload/own-files.h"
#include "host/workload/path-claims.h"
#include "host/workload/supervisor.h"

#define APPEARS (FAN_CREATE | FAN_MOVED_TO)
#define DISAPPEARS (FAN_DELETE | FAN_MOVED_FROM)

/* The subvolumes of a btrfs differ in the second half of their ids, and all events have the id of
 * the top one. */
static bool has_file_system_id(const struct statfs *fs, const void *id)
{
    return memcmp(&fs->f_fsid, id, sizeof fs->f_fsid / (fs->f_type == BTRFS_SUPER_MAGIC ? 2 : 1)) ==
           0;
}

static bool path_exists(const char *path)
{
    return faccessat(AT_FDCWD, path, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

static void count_name(struct own_files_watch *watch, const char *path, int change)
{
    const char *name = path_name(path);
    json_int_t count = json_integer_value(json_object_get(watch->names, name)) + change;

    if (count > 0)
        (void)json_object_set_new_nocheck(watch->names, name, json_integer(count));
    else
        (void)json_object_del(watch->names, name);
}

static void remove_own_path(struct own_files_watch *watch, const char *path)
{
    if (!json_object_get(watch->paths, path))
        return;
    count_name(watch, path, -1);
    (void)json_object_del(watch->paths, path);
}

/* Removes paths that are gone, and those below another. */
static void prune_own_paths(struct own_files_watch *watch)
{
    const char *path;
    json_t *value;
    void *next;

    json_object_foreach_safe(watch->paths, next, path, value)
    {
        CLEANUP(free_ptr) char *parent = path_parent(path);

        if (own_files_contain(watch->paths, parent) || !path_exists(path))
            remove_own_path(watch, path);
    }
}

static void add_own_path(struct own_files_watch *watch, const char *path)
{
    if (own_files_contain(watch->paths, path))
        return;
    /* Pruning takes long, so it is not repeated for a list that stays nearly full. */
    if (json_object_size(watch->paths) == OWN_FILES_PATHS_MAXIMUM && !watch->incomplete) {
        prune_own_paths(watch);
        watch->incomplete = json_object_size(watch->paths) > OWN_FILES_PATHS_MAXIMUM * 9 / 10;
    }
    if (json_object_size(watch->paths) < OWN_FILES_PATHS_MAXIMUM &&
        json_object_set_new_nocheck(watch->paths, path, json_true()) == 0)
        count_name(watch, path, 1);
    else
        watch->incomplete = true;
}

/* Returns the path of the directory with this handle, or NULL if that is gone or not below
 * `watched`. No descriptor stays open, because it would keep the file system from being
 * unmounted. */
static char *find_directory_below(const struct watched_directory *watched,
                                  struct file_handle *handle)
{
    CLEANUP(close_fd) int mount = open(watched->mount, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd)
    int directory = mount < 0 ? -1 : open_by_handle_at(mount, handle, O_PATH | O_CLOEXEC);
    CLEANUP(free_ptr) char *path = directory < 0 ? NULL : fd_path(directory);

    return path && path_is_within(path, watched->path) ? STEAL_PTR(path) : NULL;
}

/* The part of an event behind its metadata: a directory, and a name in it. */
struct event_subject {
    struct fanotify_event_info_fid *info;
    struct file_handle *handle;
    const char *name;
};

/* Returns the path that an event is about, or NULL if it is not in a watched directory. */
static char *find_event_path(const struct own_files_watch *watch,
                             const struct event_subject *subject)
{
    for (size_t i = 0; i < watch->directory_count; i++) {
        const struct watched_directory *watched = &watch->directories[i];
        CLEANUP(free_ptr) char *directory = NULL;

        if (has_file_system_id(&watched->file_system, &subject->info->fsid))
            directory = find_directory_below(watched, subject->handle);
        if (directory)
            return path_join(directory, subject->name);
    }
    return NULL;
}

/* A file doesn't become the workload's by a new name. If it comes from a directory that is not
 * watched, or its old name was merged into an earlier event, only its age tells whose it is. */
static bool is_moved_file_own(const struct own_files_watch *watch, pid_t pid, const char *path)
{
    struct statx st;

    if (watch->mover == pid)
        return watch->moved_own;
    return name_stat(AT_FDCWD, path, &st) < 0 || name_is_newer(AT_FDCWD, path, watch->since);
}

static void handle_own_event(struct own_files_watch *watch, pid_t pid, uint64_t mask,
                             const char *path)
{
    bool created =
        path && (mask & FAN_CREATE || (mask & FAN_MOVED_TO && is_moved_file_own(watch, pid, path)));

    if (mask & FAN_MOVED_FROM) {
        watch->mover = path ? pid : 0;
        watch->moved_own = path && (created || own_files_contain(watch->paths, path));
    } else if (mask & FAN_MOVED_TO && watch->mover == pid) {
        watch->mover = 0;
    }
    if (!path)
        return;
    if (created)
        add_own_path(watch, path);
    else if (mask & APPEARS || !path_exists(path))
        remove_own_path(watch, path);
}

/* In a private view, a path can be on a tmpfs while others create the same one beneath it. */
static bool is_event_in_view(const struct event_subject *subject, const char *path)
{
    CLEANUP(free_ptr) char *parent = path_parent(path);
    struct statfs fs;

    return statfs(parent, &fs) < 0 || has_file_system_id(&fs, &subject->info->fsid);
}

static void handle_file_event(struct own_files_watch *watch, uint64_t mask, pid_t pid, void *rest)
{
    struct event_subject subject = {.info = rest};
    CLEANUP(free_ptr) char *path = NULL;

    if (subject.info->hdr.info_type != FAN_EVENT_INFO_TYPE_DFID_NAME)
        return;
    subject.handle = (struct file_handle *)(void *)subject.info->handle;
    subject.name = (const char *)subject.handle->f_handle + subject.handle->handle_bytes;
    /* Most events are those of other programs. They only matter if they replace an own file. */
    if (pid == getpid() || (pid == 0 && !json_object_get(watch->names, subject.name)))
        return;
    path = find_event_path(watch, &subject);
    if (pid != 0)
        handle_own_event(watch, pid, mask, path);
    else if (path && is_event_in_view(&subject, path) && (mask & APPEARS || !path_exists(path)))
        remove_own_path(watch, path);
}

/* Returns the number of events that it has handled. */
static int read_file_events(struct own_files_watch *watch)
{
    _Alignas(struct fanotify_event_metadata) char events[16384];
    ssize_t length = read(watch->events, events, sizeof events);
    struct fanotify_event_metadata event;
    int count = 0;

    for (ssize_t at = 0; at < length; at += event.event_len, count++) {
        /* Events are aligned to four bytes only, and the mask has eight. */
        memcpy(&event, events + at, sizeof event);
        if (event.mask & FAN_Q_OVERFLOW)
            watch->incomplete = true;
        else if (event.event_len > event.metadata_len)
            handle_file_event(watch, event.mask, event.pid, events + at + event.metadata_len);
    }
    return count;
}

void own_files_watch_update(struct own_files_watch *watch)
{
    int bytes = 0, count = 1;

    /* Other programs may cause events without end, so those that come later are left. */
    if (watch->events < 0 || ioctl(watch->events, FIONREAD, &bytes) < 0)
        return;
    for (int left = bytes / (int)FAN_EVENT_METADATA_LEN; left > 0 && count > 0; left -= count)
        count = read_file_events(watch);
}

static int mark_file_system(const struct own_files_watch *watch, int directory, const char *path)
{
    return fanotify_mark(watch->events, FAN_MARK_ADD | FAN_MARK_FILESYSTEM,
                         APPEARS | DISAPPEARS | FAN_ONDIR, directory, path) < 0
               ? -errno
               : 0;
}

/* The kernel marks a btrfs only by its top subvolume, which most machines don't mount. So that is
 * mounted for a moment, at no path. The mark stays, and covers all subvolumes. */
static int mark_top_subvolume(const struct own_files_watch *watch, const char *path,
                              const struct statfs *fs)
{
    CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;
    const struct mount *mount =
        mount_table_read(getpid(), &table, NULL) < 0 ? NULL : mount_table_find_path(&table, path);
    CLEANUP(free_ptr) char *options = NULL;
    CLEANUP(close_fd) int top = -1;
    struct statfs found;

    /* A second mount would make a read-only btrfs writable. */
    if (!mount || !text_starts_with(mount->super_options, "rw"))
        return -EXDEV;
    options = text_format("source=%s,subvolid=5", mount->source);
    top = mount_make_like("btrfs", options, 0);
    /* In a container, the name of the device may stand for another one. */
    if (top < 0 || fstatfs(top, &found) < 0 || !has_file_system_id(fs, &found.f_fsid))
        return -EXDEV;
    return mark_file_system(watch, top, ".");
}

/* Watches `path` as far as it is on its own file system, or with `on_root` on that of "/". Returns
 * false if the file system reports no events. */
static bool add_watched_directory(struct own_files_watch *watch, const char *path, bool on_root)
{
    const char *mount = on_root ? "/" : path;
    struct watched_directory *added;
    struct statfs fs;
    int r;

    if (statfs(mount, &fs) < 0)
        return false;
    for (size_t i = 0; i < watch->directory_count; i++) {
        const struct watched_directory *other = &watch->directories[i];

        if (path_is_within(path, other->path) &&
            has_file_system_id(&other->file_system, &fs.f_fsid))
            return true;
    }
    r = mark_file_system(watch, AT_FDCWD, mount);
    if (r == -EXDEV && fs.f_type == BTRFS_SUPER_MAGIC)
        r = mark_top_subvolume(watch, mount, &fs);
    if (r < 0 || ARRAY_GROW(watch->directories, watch->directory_count) < 0)
        return false;
    added = &watch->directories[watch->directory_count++];
    *added = (struct watched_directory){.path = text_copy(path), .file_system = fs};
    added->mount = on_root ? "/" : added->path;
    return true;
}

static void watch_directory(struct own_files_watch *watch, const char *name)
{
    CLEANUP(free_ptr) char *path = realpath(name, NULL);

    if (path && !add_watched_directory(watch, path, false))
        (void)json_array_append_new(watch->unwatched, json_build_name(path));
}

/* Directories of the machine are mounted into such a tmpfs. Most are on the root file system. */
static void watch_private_mounts(struct own_files_watch *watch)
{
    CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;

    watch->incomplete |= mount_table_read(getpid(), &table, NULL) < 0;
    for (size_t i = 0; i < table.count; i++) {
        if (text_equal(table.mounts[i].source, OWN_FILES_MOUNT_SOURCE)) {
            watch_directory(watch, table.mounts[i].point);
            (void)add_watched_directory(watch, table.mounts[i].point, true);
        }
    }
}

/* The workload's /dev/shm is saved in another way. */
static void watch_tmpdir(struct own_files_watch *watch, const char *tmpdir)
{
    CLEANUP(free_ptr) char *path = tmpdir && tmpdir[0] == '/' ? realpath(tmpdir, NULL) : NULL;

    if (!path || text_equal(path, "/") || path_is_within(path, "/dev"))
        return;
    watch_directory(watch, path);
    if (!path_is_within(path, "/tmp") && !path_is_within(path, "/var/tmp") &&
        !path_is_within(path, "/run"))
        watch->tmpdir = STEAL_PTR(path);
}

static void watch_temporary_directories(struct own_files_watch *watch, const char *tmpdir)
{
    static const char *const directories[] = {"/tmp", "/var/tmp", "/run", "/run/lock"};

    watch->events = fanotify_init(
        FAN_CLASS_NOTIF | FAN_REPORT_DFID_NAME | FAN_CLOEXEC | FAN_NONBLOCK, O_RDONLY);
    watch->unwatched = json_array();
    for (size_t i = 0; i < sizeof directories / sizeof directories[0]; i++)
        watch_directory(watch, directories[i]);
    watch_tmpdir(watch, tmpdir);
}

json_t *own_files_find_unwatched(const char *tmpdir)
{
    struct own_files_watch watch = OWN_FILES_WATCH_INIT;

    watch_temporary_directories(&watch, tmpdir);
    close_fd(&watch.events);
    for (size_t i = 0; i < watch.directory_count; i++)
        free(watch.directories[i].path);
    free(watch.directories);
    free(watch.tmpdir);
    return watch.unwatched;
}

void own_files_watch_start(struct own_files_watch *watch, const json_t *paths, const char *tmpdir,
                           bool temporary_shm)
{
    struct timespec now;

    /* Files get their times from this clock. */
    (void)clock_gettime(CLOCK_REALTIME_COARSE, &now);
    *watch = (struct own_files_watch){
        .listener = ipc_document_listen(SUPERVISOR_DIRECTORY, OWN_FILES_SOCKET),
        .paths = json_object(),
        .names = json_object(),
        .since = (int64_t)now.tv_sec * 1000000000 + now.tv_nsec,
    };
    watch_temporary_directories(watch, tmpdir);
    if (temporary_shm)
        watch_directory(watch, "/dev/shm");
    if (json_array_size(paths) > 0)
        watch_private_mounts(watch);
    for (size_t i = 0; i < json_array_size(paths); i++) {
        const char *path = json_string_value(json_array_get(paths, i));

        if (path)
            add_own_path(watch, path);
    }
}

static json_t *describe_own_files(const struct own_files_watch *watch)
{
    return json_build("{so sO so* sI sb}", "paths", own_files_sort(watch->paths), "unwatched",
                      watch->unwatched, "tmpdir", watch->tmpdir ? json_string(watch->tmpdir) : NULL,
                      "since", (json_int_t)watch->since, "incomplete", (int)watch->incomplete);
}

void own_files_watch_answer(struct own_files_watch *watch, int claims)
{
    CLEANUP(close_fd) int reader = accept4(watch->listener, NULL, NULL, SOCK_CLOEXEC);
    json_auto_t *list = NULL, *paths = NULL;

    if (reader < 0)
        return;
    own_files_watch_update(watch);
    prune_own_paths(watch);
    list = describe_own_files(watch);
    (void)json_object_set_new(list, "claims", json_boolean(claims >= 0));
    paths = own_files_text_paths(list);
    path_claims_add(claims, paths);
    ipc_document_send(reader, list);
}
