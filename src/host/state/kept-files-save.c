/* SPDX-License-Identifier: Apache-2.0 */
/* Saves the files. This part is separate so that programs that only restore don't contain it, nor
 * libarchive's code for writing. */
#include <errno.h>
#include <fcntl.h>
#include <linux/stat.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file-kinds.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/files/ids.h"
#include "host/files/path.h"
#include "host/files/writer.h"
#include "host/state/kept-files.h"
#include "host/state/remap.h"

/* Limits in bytes on disk. A larger file outside temporary directories is user data, which programs
 * don't remove by accident. */
enum {
    TEMPORARY_MAXIMUM = 64 << 20,
    WRITTEN_MAXIMUM = 1 << 20,
    READ_MAXIMUM = 64 << 10,
    CONTENTS_MAXIMUM = 16 << 20, /* limit for the contents of one directory */
    CONTENTS_ENTRIES = 1000,     /* limit for its number of files and directories */
};

static bool is_in_any_directory(const char *path, const char *const *directories)
{
    for (; *directories; directories++) {
        if (text_starts_with(path, *directories) && path[strlen(*directories)] == '/')
            return true;
    }
    return false;
}

bool kept_file_is_temporary(const char *path, const struct mount_table *mounts)
{
    static const char *const directories[] = {"/tmp",     "/var/tmp", "/run",
                                              "/var/run", "/dev/shm", NULL};
    const struct mount *holder;

    if (is_in_any_directory(path, directories))
        return true;
    holder = mounts ? mount_table_find_path(mounts, path) : NULL;
    return holder && holder->empty_dir && !text_equal(holder->point, path);
}

uint64_t kept_file_limit(const char *path, const struct mount_table *mounts, bool written)
{
    static const char *const never[] = {"/proc", "/sys", "/dev", NULL};
    static const char *const installed[] = {"/usr",   "/bin",    "/sbin", "/lib", "/lib32",
                                            "/lib64", "/libx32", "/etc",  "/opt", "/nix",
                                            "/snap",  "/boot",   NULL};

    if (kept_file_is_temporary(path, mounts))
        return TEMPORARY_MAXIMUM;
    if (is_in_any_directory(path, never))
        return 0;
    if (written)
        return WRITTEN_MAXIMUM;
    if (is_in_any_directory(path, installed))
        return 0;
    /* A saved pod may have this library from a volume of its own (kube/pods/shape.h). */
    return text_equal(path_name(path), PART_GPU_LIBRARY) ? WRITTEN_MAXIMUM : READ_MAXIMUM;
}

struct save {
    const struct kept_files_request *request;
    struct rootfs_writer writer;
    json_t *saved;           /* paths in this archive */
    const json_t *elsewhere; /* paths in the other archive */
    uint64_t bytes;
};

static bool is_temporary(const struct save *save, const char *path)
{
    return kept_file_is_temporary(path, save->request->mounts);
}

static bool is_created(const struct save *save, const char *path)
{
    return json_is_true(json_object_get(save->request->created, path));
}

static bool has_known_owner(const struct save *save, const struct statx *st)
{
    uint32_t id;

    return id_to_inside(&save->request->ids->users, st->stx_uid, &id) &&
           id_to_inside(&save->request->ids->groups, st->stx_gid, &id);
}

static bool may_be_read(const struct save *save, const struct statx *st)
{
    const struct kept_files_request *request = save->request;

    return !request->readers || S_ISLNK(st->stx_mode) ||
           criu_threads_may_read(request->readers, id_as_inside(&request->ids->users, st->stx_uid),
                                 id_as_inside(&request->ids->groups, st->stx_gid), st->stx_mode);
}

static int save_object(struct save *save, int directory, const char *path, const struct statx *st,
                       struct error *error)
{
    /* With the final slash, /tmp itself counts as temporary, and not only what is in it. */
    CLEANUP(free_ptr) char *whole = text_format("/%s/", path);

    if (json_object_set_new_nocheck(save->saved, path, json_true()) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't save /%s", path);
    /* Saved as a mount point, so that a disk that isn't mounted at the restore isn't mistaken for
     * an empty directory. */
    if (kept_file_is_mount(st) && S_ISDIR(st->stx_mode) && !is_temporary(save, whole))
        return rootfs_writer_mount_point(&save->writer, path, true, error);
    return rootfs_writer_add(&save->writer, directory, path_name(path), path, st, false, error);
}

/* Saves the directories above a file, from the top. Returns 1 if all of them exist, 0 if not. */
static int save_parents(struct save *save, const char *path, struct error *error)
{
    CLEANUP(free_ptr) char *above = text_copy(path);

    for (char *slash = strchr(above, '/'); slash; slash = strchr(slash + 1, '/')) {
        CLEANUP(close_fd) int directory = -1;
        struct statx st;
        int r = 0;

        *slash = 0;
        if (!json_object_get(save->saved, above)) {
            directory = kept_file_open_parent(save->request->root, above);
            if (directory < 0 || name_stat(directory, path_name(above), &st) < 0 ||
                !S_ISDIR(st.stx_mode) || !has_known_owner(save, &st))
                return 0;
            r = save_object(save, directory, above, &st, error);
        }
        *slash = '/';
        if (r < 0)
            return r;
    }
    return 1;
}

static bool is_only_written_log(const struct criu_file *file)
{
    return !file->read && (file->appended || (file->output && file_may_be_log(file->name)));
}

/* Returns whether a file in an open directory can and should be saved, with the attributes that it
 * gets in the archive. */
static bool should_save_file(const struct save *save, int directory, const struct criu_file *file,
                             struct statx *ret_st)
{
    const bool created = is_created(save, file->name);
    const uint64_t limit = kept_file_limit(file->name, save->request->mounts, file->written);
    const char *name = path_name(file->name);
    CLEANUP(close_fd) int fd = -1;
    uint64_t bytes;
    bool fits;

    /* CRIU creates sockets and deleted files itself. */
    if (file->socket || text_starts_with(name, LINK_REMAP_PREFIX))
        return false;
    if ((limit == 0 && !created) || name_stat(directory, name, ret_st) < 0 ||
        !has_known_owner(save, ret_st))
        return false;
    /* An empty directory doesn't help a program that has its files there, unless it is a temporary
     * directory. */
    if (S_ISDIR(ret_st->stx_mode))
        return is_temporary(save, file->name);
    if (kept_file_is_mount(ret_st))
        return false;
    if (!S_ISREG(ret_st->stx_mode))
        return S_ISFIFO(ret_st->stx_mode);
    bytes = ret_st->stx_blocks * 512;
    fits = (created || (bytes <= limit && bytes <= KEPT_FILES_MAXIMUM - save->bytes)) &&
           ret_st->stx_size <= KEPT_LENGTH_MAXIMUM;
    /* A copy needs the file, but not its lines. It continues as after a rotation. */
    if (!fits && is_only_written_log(file)) {
        ret_st->stx_size = ret_st->stx_blocks = 0;
        fits = true;
    }
    if (!fits || (!file->opened && !may_be_read(save, ret_st)))
        return false;
    fd = name_open_file(directory, name);
    return fd >= 0;
}

static int save_file(struct save *save, const struct criu_file *file, struct error *error)
{
    const struct kept_files_request *request = save->request;
    const char *name = file->name, *path = name + 1;
    CLEANUP(close_fd) int directory = -1;
    struct statx st;
    bool wanted;
    int r;

    if (name[0] != '/' || !path_is_valid(path) ||
        kept_file_limit(name, request->mounts, true) == 0 || json_object_get(save->saved, path) ||
        (request->is_saved && request->is_saved(name, request->context)))
        return 0;
    directory = kept_file_open_parent(request->root, path);
    wanted = directory >= 0 && should_save_file(save, directory, file, &st);
    /* CRIU needs the directories also of the files that it creates itself. */
    if (!wanted && !file->socket && !is_temporary(save, name))
        return 0;
    r = save_parents(save, path, error);
    if (r <= 0 || !wanted)
        return r < 0 ? r : 0;
    save->bytes += S_ISREG(st.stx_mode) && !is_created(save, name) ? st.stx_blocks * 512 : 0;
    return save_object(save, directory, path, &st, error);
}

static int save_folder(struct save *save, const json_t *folder, struct error *error)
{
    const struct kept_files_request *request = save->request;
    CLEANUP(free_ptr) char *name = json_read_name(folder), *inside = NULL;
    int r;

    if (!name || name[0] != '/' || !path_is_valid(name + 1) ||
        (request->is_saved && request->is_saved(name, request->context)))
        return 0;
    inside = text_format("%s/", name + 1);
    r = save_parents(save, inside, error);
    return r < 0 ? r : 0;
}

static int save_open_files(struct save *save, struct error *error)
{
    const struct kept_files_request *request = save->request;
    const json_t *remaps = request->remaps;
    int r = 0;

    for (size_t i = 0; r == 0 && i < request->count; i++)
        r = save_file(save, &request->files[i], error);
    for (size_t i = 0; r == 0 && i < json_array_size(remaps); i++) {
        const char *kept = json_string_value(json_object_get(json_array_get(remaps, i), "kept"));
        const struct criu_file file = {
            .name = (char *)(uintptr_t)kept, .written = true, .opened = true};

        r = kept ? save_file(save, &file, error) : 0;
    }
    for (size_t i = 0; r == 0 && i < json_array_size(request->folders); i++)
        r = save_folder(save, json_array_get(request->folders, i), error);
    return r;
}

/* Totals of a walk through a directory. It skips the directory with the snapshots. */
struct directory_totals {
    dev_t store_device;
    ino_t store_inode;
    size_t entries;
    uint64_t bytes;
};

static struct directory_totals totals_without_store(int store)
{
    struct directory_totals totals = {0};
    struct stat st;

    if (store >= 0 && fstat(store, &st) == 0) {
        totals.store_device = st.st_dev;
        totals.store_inode = st.st_ino;
    }
    return totals;
}

static int directory_walk(int directory, const char *path, struct directory_totals *totals,
                          struct save *save, struct error *error);

/* Returns whether the directory is still small enough with this entry. */
static bool add_to_totals(struct directory_totals *totals, const struct statx *st)
{
    totals->entries++;
    totals->bytes += S_ISREG(st->stx_mode) ? st->stx_blocks * 512 : 0;
    return totals->entries <= CONTENTS_ENTRIES && totals->bytes <= CONTENTS_MAXIMUM &&
           st->stx_size <= KEPT_LENGTH_MAXIMUM;
}

static int directory_walk_entry(int directory, const char *name, const char *path,
                                struct directory_totals *totals, struct save *save,
                                struct error *error)
{
    CLEANUP(free_ptr) char *below = path_join(path, name);
    CLEANUP(close_fd) int fd = -1;
    struct statx st;
    int r = 0;

    /* A copy of CRIU's link to a deleted file would be in the way of the link itself. */
    if (text_starts_with(name, LINK_REMAP_PREFIX) || name_stat(directory, name, &st) < 0 ||
        kept_file_is_mount(&st) ||
        !(S_ISREG(st.stx_mode) || S_ISDIR(st.stx_mode) || S_ISLNK(st.stx_mode)) ||
        (save && !may_be_read(save, &st)))
        return 0;
    if (!add_to_totals(totals, &st))
        return 1;
    if (!S_ISLNK(st.stx_mode)) {
        fd = S_ISDIR(st.stx_mode) ? path_open_directory(directory, name)
                                  : name_open_file(directory, name);
        if (fd < 0)
            return 0;
    }
    if (save && !json_object_get(save->saved, below) && !json_object_get(save->elsewhere, below) &&
        has_known_owner(save, &st))
        r = save_object(save, directory, below, &st, error);
    return r == 0 && S_ISDIR(st.stx_mode) ? directory_walk(fd, below, totals, save, error) : r;
}

/* Adds up the size of a directory and, unless `save` is NULL, saves its contents. Returns 1 if the
 * directory is too large. */
static int directory_walk(int directory, const char *path, struct directory_totals *totals,
                          struct save *save, struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    struct stat own;
    int r = 0;

    if (fstat(directory, &own) < 0 ||
        (own.st_dev == totals->store_device && own.st_ino == totals->store_inode) ||
        name_list_read(directory, &list) < 0)
        return 0;
    for (size_t i = 0; r == 0 && i < list.count; i++)
        r = directory_walk_entry(directory, list.names[i], path, totals, save, error);
    return r;
}

bool kept_directory_is_small(int directory, int store)
{
    struct directory_totals totals = totals_without_store(store);

    return directory_walk(directory, "", &totals, NULL, NULL) == 0;
}

/* Saves the contents of an open temporary directory: a program that works in a directory of its own
 * also needs files there that are not open. */
static int save_contents(struct save *save, const char *name, int store, struct error *error)
{
    const struct kept_files_request *request = save->request;
    struct directory_totals totals = totals_without_store(store);
    CLEANUP(close_fd) int directory = -1;
    int r;

    if (!is_temporary(save, name) || !path_is_valid(name + 1) ||
        (request->is_saved && request->is_saved(name, request->context)))
        return 0;
    directory = file_open_beneath(request->root, name + 1, O_RDONLY | O_DIRECTORY, 0);
    if (directory < 0 || save->bytes > KEPT_FILES_MAXIMUM ||
        !kept_directory_is_small(directory, store))
        return 0;
    r = directory_walk(directory, name + 1, &totals, save, error);
    save->bytes += totals.bytes;
    return r < 0 ? r : 0;
}

static int save_directories(struct save *save, struct error *error)
{
    const struct kept_files_request *request = save->request;
    /* <store>/<id>/versions/<the new one> */
    CLEANUP(close_fd)
    int store = openat(request->snapshot, "../../..", O_PATH | O_DIRECTORY | O_CLOEXEC);
    int r = 0;

    for (size_t i = 0; r == 0 && i < request->count; i++) {
        if (!request->files[i].socket)
            r = save_contents(save, request->files[i].name, store, error);
    }
    return r;
}

typedef int save_function(struct save *save, struct error *error);

/* Writes one archive; `saved` gains the paths in it. */
static int save_archive(const struct kept_files_request *request, const char *name,
                        save_function *function, json_t *saved, const json_t *elsewhere,
                        struct error *error)
{
    struct save save = {
        .request = request, .writer = ROOTFS_WRITER_INIT, .saved = saved, .elsewhere = elsewhere};
    CLEANUP(close_fd)
    int archive = openat(request->snapshot, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int r = 0;

    if (archive < 0)
        r = error_set(error, errno == ENOSPC ? "disk-full" : "snapshot-write", errno,
                      "Can't create %s", name);
    if (r == 0)
        r = rootfs_writer_open(&save.writer, archive, ROOT_OF_TREE, request->root, request->ids,
                               error);
    if (r == 0)
        r = function(&save, error);
    if (r == 0)
        r = rootfs_writer_close(&save.writer, error);
    if (r == 0 && json_object_size(saved) == 0)
        (void)unlinkat(request->snapshot, name, 0);
    rootfs_writer_done(&save.writer);
    return r;
}

int kept_files_save(const struct kept_files_request *request, struct error *error)
{
    json_auto_t *open_files = json_object(), *contents = json_object();
    int r = save_archive(request, KEPT_FILES_ARCHIVE, save_open_files, open_files, NULL, error);

    if (r == 0)
        r = save_archive(request, KEPT_DIRECTORIES_ARCHIVE, save_directories, contents, open_files,
                         error);
    return r;
}
