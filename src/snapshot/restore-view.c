/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A restore reads the files of a snapshot several times: it verifies them, compares their contents
 * with what is permitted, and then CRIU reads them. Other users may write to the store at the same
 * time; if a pod provides the storage, even the pod itself can. A name could therefore refer to
 * another file each time, or to a symbolic link that leads out of the store.
 *
 * To prevent this, the restore opens each file in the store only once. Small files, and all images
 * that describe processes, are copied to a file system in memory. Large files with plain data
 * (memory, archives) are mounted there, so that the name in the view always refers to the same
 * file. Other users can still change the data in these files, but this data came from them in the
 * first place. The contents of deleted files are such data, too. But before a restore into a
 * container, their descriptions in the same images are compared with the rights of the target. So
 * these images are then copied as well.
 *
 * The file system is not attached to any path. It exists as long as a descriptor of it is open, and
 * `..` does not lead out of it.
 */
#include "snapshot/restore-view.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sched.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/ipc.h"
#include "basic/leaf.h"
#include "basic/mount.h"
#include "basic/text.h"
#include "copy/file.h"
#include "format/manifest.h"

enum {
    COPIED_TOGETHER =
        2 << 20, /* if all files are smaller than this, copying is faster than mounting */
    COPIED_ALONE = 64 << 10, /* otherwise only files up to this size are copied */
};

struct view_files {
    int stored, view;
    const struct manifest *manifest;
    bool contained;   /* the snapshot can be restored into a container */
    uint64_t maximum; /* size up to which files with plain data are copied instead of mounted */
};

/* These images determine what CRIU does, so they must not change after they were checked. */
static bool is_description(const struct view_files *files, const struct manifest_file *file)
{
    return text_starts_with(file->path, "criu/") && !text_starts_with(file->path, "criu/pages-") &&
           (files->contained || !text_starts_with(file->path, "criu/ghost-file-"));
}

static uint64_t copied_maximum(const struct view_files *files)
{
    const struct manifest *manifest = files->manifest;
    uint64_t together = 0;

    for (size_t i = 0; i < manifest->file_count; i++) {
        if (!is_description(files, &manifest->files[i]))
            together += manifest->files[i].bytes;
    }
    return together <= COPIED_TOGETHER ? COPIED_TOGETHER : COPIED_ALONE;
}

static bool is_copied(const struct view_files *files, const struct manifest_file *file)
{
    return is_description(files, file) || file->bytes <= files->maximum;
}

/* Opens a file in the store if its type and size match the manifest. Otherwise returns -1: the view
 * then lacks the file, and the verification of the snapshot reports what is wrong. */
static int open_stored_file(int stored, const struct manifest_file *file, int flags)
{
    CLEANUP(close_fd) int fd = file_open_beneath(stored, file->path, flags, 0);
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0 || !S_ISREG(st.st_mode) || (uint64_t)st.st_size != file->bytes)
        return -1;
    return steal_fd(&fd);
}

static int create_view_file(int view, const char *path)
{
    return file_open_beneath(view, path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, 0600);
}

static int copy_files(const struct view_files *files, struct error *error)
{
    for (size_t i = 0; i < files->manifest->file_count; i++) {
        const struct manifest_file *file = &files->manifest->files[i];
        CLEANUP(close_fd) int from = -1, to = -1;
        int r;

        if (!is_copied(files, file))
            continue;
        from = open_stored_file(files->stored, file, O_RDONLY | O_NOCTTY | O_NONBLOCK);
        if (from < 0)
            continue;
        to = create_view_file(files->view, file->path);
        if (to == -ENOENT) /* the manifest does not list its directory */
            continue;
        if (to < 0)
            return error_set(error, "image-view", to, "Can't create '%s'", file->path);
        r = copy_descriptor(from, to, file->bytes, error);
        if (r == -ENOSPC)
            return error_set(error, "image-view", ENOSPC,
                             "The files to be checked are larger than a quarter of the memory");
        if (r < 0)
            return error_wrap(error, r, "Can't copy '%s' into memory", file->path);
    }
    return 0;
}

static int make_directories(int view, const struct manifest *manifest, struct error *error)
{
    for (size_t i = 0; i < manifest->directory_count; i++) {
        /* The list is sorted, so a directory comes after its parent. */
        if (mkdirat(view, manifest->directories[i], 0700) < 0 && errno != ENOENT)
            return error_set(error, "image-view", errno, "Can't create '%s'",
                             manifest->directories[i]);
    }
    return 0;
}

static int mount_file(int stored, int view, const struct manifest_file *file)
{
    CLEANUP(close_fd) int from = open_stored_file(stored, file, O_PATH | O_NOFOLLOW);
    CLEANUP(close_fd) int to = -1, mount_fd = -1;

    if (from < 0)
        return 0;
    /* Without O_EXCL, because add_large_files() makes a second attempt on older kernels. */
    to = file_open_beneath(view, file->path, O_WRONLY | O_CREAT, 0600);
    if (to < 0)
        return to == -ENOENT ? 0 : to;
    /* A bind mount of the open file. Both sides are given by descriptor, so that no name in the
     * store is resolved again. */
    mount_fd =
        (int)syscall(SYS_open_tree, from, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);
    if (mount_fd < 0 ||
        syscall(SYS_move_mount, mount_fd, "", view, file->path, MOVE_MOUNT_F_EMPTY_PATH) < 0)
        return -errno;
    return 0;
}

static int mount_files(const struct view_files *files)
{
    const struct manifest *manifest = files->manifest;
    int r = 0;

    for (size_t i = 0; r == 0 && i < manifest->file_count; i++) {
        if (!is_copied(files, &manifest->files[i]))
            r = mount_file(files->stored, files->view, &manifest->files[i]);
    }
    return r;
}

/*
 * Mounts the files for kernels before Linux 6.15, which attach a mount only to mounts in the
 * caller's mount namespace, and also copy mounts only from there. The view is in no namespace. So a
 * child process:
 *
 * - makes the store its current directory. unshare(2) moves the current directory to the new
 *   namespace, but not descriptors.
 * - enters a new mount namespace, and makes it private, so that no mount appears outside.
 * - attaches the view on top of "/". That does no harm, because it looks up no paths there.
 * - mounts the files, and copies the view with all its mounts. The copy is again in no namespace,
 *   and remains after the child has ended.
 */
static int mount_in_own_namespace(const struct view_files *files)
{
    struct view_files inside = *files;
    int tree, r;

    if (fchdir(files->stored) < 0 || unshare(CLONE_NEWNS) < 0 ||
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        syscall(SYS_move_mount, files->view, "", AT_FDCWD, "/", MOVE_MOUNT_F_EMPTY_PATH) < 0)
        return -errno;
    inside.stored = AT_FDCWD;
    r = mount_files(&inside);
    if (r < 0)
        return r;
    tree = (int)syscall(SYS_open_tree, files->view, "",
                        OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH | AT_RECURSIVE);
    return tree < 0 ? -errno : tree;
}

static int send_view(int socket, void *context)
{
    int tree = mount_in_own_namespace(context);

    (void)ipc_send(socket, &tree, sizeof tree, &tree, tree >= 0);
    return 0;
}

static int mount_in_child(const struct view_files *files, int *ret_tree, struct error *error)
{
    CLEANUP(leaf_done) struct leaf leaf = LEAF_INIT;
    int result = -ECONNRESET;
    int r = leaf_start(send_view, (void *)(uintptr_t)files, LEAF_DIES_WITH_PARENT, &leaf, error);

    if (r < 0)
        return r;
    (void)ipc_receive(leaf.socket, &result, sizeof result, ret_tree, 1, IPC_WAIT_FOREVER);
    return *ret_tree < 0 ? error_set(error, "image-view", result, "Can't mount the large files")
                         : 0;
}

static int add_large_files(const struct view_files *files, int *tree, struct error *error)
{
    CLEANUP(close_fd) int copy = -1;
    int r = mount_files(files);

    if (r != -EINVAL)
        return r < 0 ? error_set(error, "image-view", r, "Can't mount the large files") : 0;
    /* EINVAL: the kernel requires that the view is in this process's mount namespace. */
    r = mount_in_child(files, &copy, error);
    if (r < 0)
        return r;
    close_fd(tree);
    *tree = steal_fd(&copy);
    return 0;
}

int restore_view_create(int stored, const struct manifest *manifest, struct error *error)
{
    struct view_files files = {.stored = stored,
                               .manifest = manifest,
                               .contained = json_object_get(manifest->json, "container") != NULL};
    /* The size of the snapshot is not trusted, so the file system is limited to a quarter of the
     * memory. */
    CLEANUP(close_fd)
    int tree = mount_make_tmpfs("stasis", "25%", "700",
                                MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC);
    int r;

    if (tree < 0)
        return error_set(error, "image-view", tree, "Can't create a file system in memory");
    files.view = tree;
    files.maximum = copied_maximum(&files);
    r = make_directories(tree, manifest, error);
    if (r == 0)
        r = copy_files(&files, error);
    if (r == 0 && files.maximum == COPIED_ALONE)
        r = add_large_files(&files, &tree, error);
    return r < 0 ? r : steal_fd(&tree);
}
