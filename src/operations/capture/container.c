/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/container.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/descriptors.h"
#include "base/proc/ending.h"
#include "host/container/query-inside.h"
#include "host/container/restored.h"
#include "host/container/upper.h"
#include "host/criu/images/images.h"
#include "host/files/large-files.h"
#include "host/state/remap.h"

enum { PROBE_TIMEOUT_MSEC = 3000, SIZE_TIMEOUT_USEC = 200000 };

/* A snapshot lists mounts in JSON, which can only hold valid UTF-8. */
static int check_mount_names(const struct container_view *view, struct error *error)
{
    for (size_t i = 0; i < view->mounts.count; i++) {
        const char *point = view->mounts.mounts[i].point;
        CLEANUP(free_ptr) char *text = text_to_utf8(point);

        if (view->roles[i] != MOUNT_MASK && !text_equal(point, text))
            return error_set(error, "mount-name", 0, "The path of a mount is not valid UTF-8: %s",
                             text);
    }
    return 0;
}

static int check_tmpfs_count(const struct container_view *view, struct error *error)
{
    size_t count = 0;

    for (size_t i = 0; i < view->mounts.count; i++)
        count += view->roles[i] == MOUNT_MEMORY;
    if (count > CONTAINER_TMPFS_MAXIMUM)
        return error_set(error, "tmpfs-many", 0,
                         "The container has %zu tmpfs mounts; the limit is %d", count,
                         CONTAINER_TMPFS_MAXIMUM);
    return 0;
}

/* CRIU works in the container's pid namespace with all rights of this machine's root, and for a
 * moment beside processes that still run. With CAP_SYS_PTRACE, these could trace CRIU and read its
 * open files. */
static int check_ptrace_capability(const struct container_view *view, pid_t first,
                                   struct error *error)
{
    CLEANUP(credentials_done) struct credentials own = CREDENTIALS_INIT, machine = CREDENTIALS_INIT;
    uint64_t capabilities, all;

    (void)credentials_read(first, &own, NULL);
    (void)credentials_read(1, &machine, NULL);
    capabilities = credentials_obtainable(&view->credentials) | credentials_obtainable(&own);
    all = machine.capabilities[CAPABILITIES_BOUNDING];

    /* The capability must apply to the user namespace of CRIU, which is ours. A container that has
     * all capabilities of the machine's first process gains nothing by it. */
    if (view->own_user_ids || !(capabilities >> CAP_SYS_PTRACE & 1) ||
        (all && !(all & ~capabilities)))
        return 0;
    return error_set(error, "container-traces", EPERM,
                     "The container's processes may have the capability CAP_SYS_PTRACE");
}

int capture_container_find(const struct capture_request *request, struct capture_source *source,
                           struct error *error)
{
    pid_t restored = 0, first = source->root;
    int r;

    if (!container_is_first(first))
        return 0;
    /* After a restore into this container, the restored processes are the ones to save. */
    r = container_find_restored(source->root, &restored, error);
    if (r < 0)
        return r;
    source->root = source->namespace_pid = restored ? restored : source->root;
    source->container = allocate(sizeof *source->container);
    *source->container = (struct capture_container){.view = CONTAINER_VIEW_INIT, .upper = -1};
    r = container_view_read(source->root, &source->container->view, error);
    if (r == 0)
        r = request->trust_container
                ? 0
                : check_ptrace_capability(&source->container->view, first, error);
    if (r == 0)
        r = check_mount_names(&source->container->view, error);
    if (r == 0)
        r = check_tmpfs_count(&source->container->view, error);
    if (r < 0)
        return r;
    container_setup_read(first, &source->container->setup);
    /* A read-only root has no changed files. An error is reported before anything is frozen. */
    if (!request->skip_rootfs && !container_root_is_read_only(&source->container->view))
        (void)container_open_upper(&source->container->view, first, &source->container->overlay,
                                   &source->container->upper, &source->container->no_upper);
    return 0;
}

static uint64_t sum_changed_files(int upper)
{
    /* Without the final "/.", FTS_PHYSICAL would stop at the link in /proc. */
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d/.", upper);
    char *paths[] = {path, NULL};
    uint64_t deadline = clock_now_usec() + SIZE_TIMEOUT_USEC, bytes = 0;
    FTS *walk = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL);
    const FTSENT *entry;

    while (walk && clock_now_usec() < deadline && (entry = fts_read(walk))) {
        if (entry->fts_info == FTS_F)
            bytes += (uint64_t)entry->fts_statp->st_blocks * 512;
    }
    if (walk)
        (void)fts_close(walk);
    return bytes;
}

uint64_t capture_container_file_bytes(const struct capture_container *container)
{
    const struct container_view *view = &container->view;
    uint64_t bytes = container->upper < 0 ? 0 : sum_changed_files(container->upper);

    for (size_t i = 0; i < view->mounts.count; i++) {
        CLEANUP(close_fd)
        int directory = view->roles[i] == MOUNT_MEMORY
                            ? container_open_directory(view, view->mounts.mounts[i].point)
                            : -1;
        struct statvfs fs;

        if (directory >= 0 && fstatvfs(directory, &fs) == 0)
            bytes += (uint64_t)(fs.f_blocks - fs.f_bfree) * fs.f_frsize;
    }
    return bytes;
}

/* True for a live process in the container's pid namespace that is not in the tree. */
static bool read_other_process(const struct capture_source *source, pid_t pid, struct process *ret)
{
    struct namespaces namespaces;

    if (namespaces_read(pid, &namespaces, NULL) < 0 ||
        namespaces.inode[NAMESPACE_PID] !=
            source->container->view.namespaces.inode[NAMESPACE_PID] ||
        process_tree_find(&source->tree, pid) || process_read(pid, ret, NULL) < 0)
        return false;
    /* a process that the tree has just started belongs to the tree */
    return ret->state != 'Z' && !process_tree_find(&source->tree, ret->ppid);
}

/* Only those that exist now count: on a slow node, one probe follows another without a gap. */
int capture_container_check_others(const struct capture_source *source, struct error *error)
{
    CLEANUP(free_ptr) pid_t *pids = NULL;
    size_t count = 0;
    uint64_t deadline;

    (void)process_list(&pids, &count, NULL);
    deadline = clock_now_usec() + (uint64_t)PROBE_TIMEOUT_MSEC * 1000;
    for (size_t i = 0; i < count; i++) {
        CLEANUP(process_done) struct process other = PROCESS_INIT;
        CLEANUP(free_ptr) char *name = NULL;
        const uint64_t now = clock_now_usec();
        int status;

        if (!read_other_process(source, pids[i], &other))
            continue;
        /* Probes and other short programs end by themselves within this time. */
        (void)process_await_end(other.pid, now < deadline ? (int)((deadline - now) / 1000) : 0,
                                &status);
        if (!process_alive(&other))
            continue;
        name = process_name(&other);
        return error_set(error, "container-exec", EOPNOTSUPP,
                         "Process %d (%s) was started from outside the container (exec)",
                         (int)other.pid, name);
    }
    return 0;
}

void capture_container_remove_links(int images, int root)
{
    char **names = NULL;

    if (images < 0 || criu_images_file_names(images, &names, NULL) < 0)
        return;
    for (char **name = names; *name; name++) {
        const char *slash = strrchr(*name, '/');

        if (slash && text_starts_with(slash + 1, LINK_REMAP_PREFIX))
            container_unlink(root, *name);
    }
    criu_names_free(names);
}

/* Returns the mount point of the volume that a path is in, or NULL. */
static const char *find_volume(const struct container_view *view, const char *path)
{
    const struct mount *holder = mount_table_find_path(&view->mounts, path);

    return holder && view->roles[holder - view->mounts.mounts] == MOUNT_VOLUME ? holder->point
                                                                               : NULL;
}

bool capture_container_saves(const struct capture *capture, const char *path)
{
    const struct capture_container *container = capture->source.container;
    const enum mount_role role = container_role_of(&container->view, path);

    return role == MOUNT_ROOT ? container->upper >= 0 : role != MOUNT_VOLUME;
}

int capture_container_check_names(const struct capture *capture, struct error *error)
{
    char **names = NULL;
    int r = criu_images_file_names(capture->snapshot.images, &names, error);

    if (r < 0)
        return r;
    for (char **name = names; r == 0 && *name; name++) {
        const char *slash = strrchr(*name, '/');
        const char *volume = slash && text_starts_with(slash + 1, LINK_REMAP_PREFIX)
                                 ? find_volume(&capture->source.container->view, *name)
                                 : NULL;

        if (volume)
            r = error_set(error, "volume-deleted-name", EOPNOTSUPP,
                          "Can't save an open file below %.*s, in the volume %s",
                          (int)(slash - *name), *name, volume);
    }
    criu_names_free(names);
    return r;
}

static int create_archive(const struct capture *capture, const char *name, struct error *error)
{
    int fd = openat(snapshot_writer_directory(capture->snapshot.writer), name,
                    O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    return fd >= 0 ? fd : error_set(error, "snapshot-write", errno, "Can't create %s", name);
}

static json_t *summary_json(const char *archive, const struct rootfs_summary *summary)
{
    return json_build("{ss sI sI sI sI sI}", "archive", archive, "files",
                      (json_int_t)summary->files, "directories", (json_int_t)summary->directories,
                      "removed", (json_int_t)summary->whiteouts, "replaced",
                      (json_int_t)summary->opaque, "bytes", (json_int_t)summary->bytes);
}

/* Adds a path and the directories above it to a set of paths. */
static int add_required_path(json_t *required, const char *path)
{
    CLEANUP(free_ptr) char *name = text_copy(path);
    int r = 0;

    while (r == 0 && *name && !json_object_get(required, name)) {
        char *slash = strrchr(name, '/');

        /* "nocheck", because a path need not be valid UTF-8. */
        r = json_object_set_new_nocheck(required, name, json_true());
        *(slash ? slash : name) = 0;
    }
    return r;
}

/* Runtimes also mount single files, such as /etc/hosts and the libraries of a driver. */
static bool is_directory(const struct container_view *view, const struct mount *mount)
{
    struct stat st;

    return fstatat(view->root, mount->point + 1, &st, AT_NO_AUTOMOUNT) == 0 && S_ISDIR(st.st_mode);
}

/* A target may lack a tmpfs or a volume. The processes then need at least its directory. */
static int require_mount_points(const struct container_view *view, json_t *required)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < view->mounts.count; i++) {
        const struct mount *mount = &view->mounts.mounts[i];

        if ((view->roles[i] == MOUNT_MEMORY || view->roles[i] == MOUNT_VOLUME) &&
            is_directory(view, mount))
            r = add_required_path(required, mount->point + 1);
    }
    return r;
}

/* Finds what CRIU will open in the root file system of a restored container. It makes sockets
 * itself, and deleted files, which have no name any more. */
static int find_required_paths(const struct capture *capture, const struct criu_file *files,
                               size_t count, json_t *required)
{
    int root = capture->source.container->view.root;
    int r = require_mount_points(&capture->source.container->view, required);

    for (size_t i = 0; r == 0 && i < count; i++) {
        const char *name = files[i].name;
        struct stat st;

        if (!files[i].socket && name[1] && capture_container_saves(capture, name) &&
            fstatat(root, name + 1, &st, AT_SYMLINK_NOFOLLOW) == 0)
            r = add_required_path(required, name + 1);
    }
    return r;
}

static int save_changed_files(struct capture *capture, const json_t *required,
                              struct large_files *large, struct error *error)
{
    const struct capture_container *container = capture->source.container;
    const struct rootfs_source source = {
        .upper = container->upper,
        .merged = container->view.root,
        .user_attributes = container->overlay.user_attributes,
        .indexed = container->overlay.indexed,
        .exclusions = capture->request->exclusions,
        .setup = container->setup.period,
        .required = required,
        .ids = container->view.ids,
        .large = large,
    };
    struct rootfs_summary summary;
    CLEANUP(close_fd) int archive = create_archive(capture, ROOTFS_ARCHIVE, error);
    int r = archive < 0 ? archive : rootfs_save(&source, archive, &summary, error);

    if (r < 0)
        return r;
    capture->extra_state.rootfs = summary_json(ROOTFS_ARCHIVE, &summary);
    (void)json_object_set_new(capture->extra_state.rootfs, "without_runtime",
                              json_boolean(source.setup.end > 0));
    return 0;
}

static int save_rootfs(struct capture *capture, const struct criu_file *files, size_t count,
                       struct large_files *large, struct error *error)
{
    json_auto_t *required = json_object();

    if (capture->source.container->upper < 0)
        return 0;
    if (find_required_paths(capture, files, count, required) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't list the open files");
    return save_changed_files(capture, required, large, error);
}

static int save_tmpfs(struct capture *capture, const struct mount *mount, struct large_files *large,
                      struct error *error)
{
    const struct container_view *view = &capture->source.container->view;
    json_t *memory = capture->extra_state.tmpfs;
    CLEANUP(free_ptr)
    char *name = text_format("memory-%zu.tar", json_array_size(memory) + 1);
    CLEANUP(close_fd) int directory = container_open_directory(view, mount->point);
    CLEANUP(close_fd) int archive = -1;
    const struct tree_source source = {.directory = directory, .ids = view->ids, .large = large};
    struct rootfs_summary summary;
    json_t *entry;
    int r;

    if (directory < 0)
        return error_set(error, "shm-save", directory, "Can't open %s", mount->point);
    archive = r = create_archive(capture, name, error);
    if (r >= 0)
        r = tree_save(&source, archive, &summary, error);
    if (r < 0)
        return r;
    entry = summary_json(name, &summary);
    (void)json_object_set_new(entry, "point", json_string(mount->point));
    (void)json_object_set_new(entry, "options", json_string(mount->options));
    (void)json_object_set_new(entry, "super_options", json_string(mount->super_options));
    (void)json_array_append_new(memory, entry);
    return 0;
}

static int save_memory(struct capture *capture, struct large_files *large, struct error *error)
{
    const struct container_view *view = &capture->source.container->view;
    int r = 0;

    capture->extra_state.tmpfs = json_array();
    for (size_t i = 0; r == 0 && i < view->mounts.count; i++) {
        if (view->roles[i] == MOUNT_MEMORY)
            r = save_tmpfs(capture, &view->mounts.mounts[i], large, error);
    }
    return r;
}

/* The images must fit a restore into another container, where the processes get a pid namespace of
 * their own. Then the files are saved: changed files of the image, and tmpfs mounts. */
int capture_container_save(struct capture *capture, const struct criu_file *files, size_t count,
                           struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    CLEANUP(large_files_done)
    struct large_files large = {
        .open = capture_open_bulk, .context = capture, .progress = &progress};
    int r = criu_images_choose_namespaces(capture->snapshot.images, error);

    phases_next(&capture->phases, "files");
    if (r == 0)
        r = fault_point("capture-rootfs", error);
    if (r == 0)
        r = save_rootfs(capture, files, count, &large, error);
    if (r == 0)
        r = save_memory(capture, &large, error);
    if (r == 0)
        r = large_files_save(&large, error);
    return r;
}

/* Returns whether a process of the tree has a file on this mount open. */
static bool has_open_files_on_mount(const struct capture *capture, const struct mount *mount)
{
    for (size_t i = 0; i < capture->source.tree.count; i++) {
        CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;

        (void)descriptor_table_read(capture->source.tree.processes[i].pid, &table, NULL);
        for (size_t k = 0; k < table.count; k++) {
            if (table.descriptors[k].mount == mount->id)
                return true;
        }
    }
    return false;
}

void capture_container_find_used_mounts(struct capture_container *container,
                                        const struct criu_file *files, size_t count)
{
    const struct mount_table *mounts = &container->view.mounts;

    free(container->used);
    container->used = allocate((mounts->count + 1) * sizeof *container->used);
    for (size_t i = 0; i < count; i++) {
        const struct mount *mount = mount_table_find_path(mounts, files[i].name);

        if (mount)
            container->used[mount - mounts->mounts] = true;
    }
    for (size_t i = 0; i < mounts->count; i++) {
        if (container->view.roles[i] == MOUNT_MEMORY && !container->used[i] &&
            container_setup_has_tmpfs(&container->setup, &container->view, &mounts->mounts[i]))
            container->view.roles[i] = MOUNT_HOOK;
    }
}

/* Describes a volume. Without it, processes can't be restored that have files open there or use its
 * directories. A single file may be part of the image elsewhere; CRIU compares it. */
static void describe_volume(const struct capture *capture, size_t number, json_t *entry)
{
    const struct capture_container *container = capture->source.container;
    const struct mount *mount = &container->view.mounts.mounts[number];
    bool directory = is_directory(&container->view, mount);
    bool used = (directory && container->used && container->used[number]) ||
                has_open_files_on_mount(capture, mount);

    (void)json_object_set_new(entry, "used", json_boolean(used));
    (void)json_object_set_new(entry, "directory", json_boolean(directory));
}

static json_t *describe_mounts(const struct capture *capture)
{
    const struct container_view *view = &capture->source.container->view;
    json_t *list = json_array();

    for (size_t i = 0; i < view->mounts.count; i++) {
        const struct mount *mount = &view->mounts.mounts[i];
        enum mount_role role = view->roles[i];
        json_t *entry;

        if (role == MOUNT_MASK)
            continue;
        entry = json_build("{ss* ss* ss sb}", "point", mount->point, "type", mount->type, "role",
                           mount_role_name(role), "used", 0);
        if (entry && role == MOUNT_VOLUME)
            describe_volume(capture, i, entry);
        (void)json_array_append_new(list, entry);
    }
    return list;
}

static json_t *describe_privileges(const struct credentials *credentials)
{
    CLEANUP(free_ptr)
    char *set = text_format("%016" PRIx64, credentials_obtainable(credentials));

    return json_build("{ss sb sb}", "capabilities", set, "no_new_privileges",
                      (int)credentials->no_new_privileges, "seccomp",
                      (int)(credentials->seccomp != 0));
}

json_t *capture_container_describe(const struct capture *capture)
{
    const struct container_view *view = &capture->source.container->view;
    const struct capture_extra_state *saved = &capture->extra_state;
    CLEANUP(free_ptr) char *host_name = NULL;
    json_t *object =
        capture->request->container ? json_copy(capture->request->container) : json_object();

    (void)container_query_host_name(view->process, &host_name, NULL);
    (void)json_object_set_new(object, "mounts", describe_mounts(capture));
    (void)json_object_set(object, "addresses", view->addresses);
    (void)json_object_set_new(object, "system_v", json_boolean(view->system_v));
    (void)json_object_set_new(object, "user_namespace", json_boolean(view->own_user_ids));
    (void)json_object_set_new(object, "privileges", describe_privileges(&view->credentials));
    (void)json_object_set_new(object, "host_name",
                              host_name ? json_string(host_name) : json_null());
    (void)json_object_set(object, "rootfs", saved->rootfs ? saved->rootfs : json_null());
    (void)json_object_set(object, "memory", saved->tmpfs);
    return object;
}
