/* SPDX-License-Identifier: Apache-2.0 */
/* The directory store: removes versions, and collects the leftovers of writers that have died. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "data/format/layout.h"
#include "data/store/damage.h"
#include "data/store/directory.h"
#include "data/store/gc.h"
#include "data/store/kept-names.h"
#include "data/store/scratch.h"
#include "data/store/store.h"
#include "data/store/tree.h"

enum { LOCK_TRIES = 25, LOCK_PAUSE_MSEC = 20 };

/* Removes the checksum of the manifest. Without it the version is damaged, and not restored. */
static int damage_version(int versions, const char *version)
{
    CLEANUP(close_fd) int fd = file_open_beneath(versions, version, O_RDONLY | O_DIRECTORY, 0);

    if (fd < 0)
        return fd;
    if (unlinkat(fd, SNAPSHOT_MANIFEST_SUM, 0) < 0 && errno != ENOENT)
        return -errno;
    return fsync(fd) < 0 ? -errno : 0;
}

/* Renames a version to a hidden name, so that it disappears in one step and its files can be
 * removed afterwards. The time of its last change then is that of the deletion (scratch_claim()).
 * The caller frees the new name. */
static int hide_version(int versions, const char *version, char **ret_name)
{
    struct scratch_name name = scratch_name_new(SCRATCH_TRASH, strtoull(version, NULL, 10));
    CLEANUP(free_ptr) char *trash = scratch_name_format(&name);
    int r;

    (void)utimensat(versions, version, NULL, AT_SYMLINK_NOFOLLOW);
    r = renameat(versions, version, versions, trash) < 0 || fsync(versions) < 0 ? -errno : 0;
    if (r == -EXDEV) {
        /* A container can't rename a directory of its image. So the version keeps its name until
         * its files are removed. If this process dies before, it can be deleted again. */
        r = damage_version(versions, version);
        free(trash);
        trash = text_copy(version);
    }
    if (r == 0)
        *ret_name = STEAL_PTR(trash);
    return r;
}

/* Takes the exclusive lock, which is possible only if no reader has the snapshot open (-EBUSY).
 * `*ret_fd` remains unchanged if no lock is needed. */
static int lock_for_removal(int versions, const char *version, int *ret_fd)
{
    CLEANUP(close_fd)
    int fd = openat(versions, version, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    /* If the directory can't be opened, no reader can use it either. Then no lock is needed. */
    if (fd < 0)
        return errno == ENOENT ? -ENOENT : 0;
    /* Listing snapshots takes the lock for a moment, too. */
    for (int i = 0; !snapshot_lock(fd, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK; i++) {
        if (i == LOCK_TRIES)
            return -EBUSY;
        clock_sleep_msec(LOCK_PAUSE_MSEC);
    }
    if (!directory_is_current(versions, version, fd))
        return -ENOENT;
    *ret_fd = steal_fd(&fd);
    return 0;
}

static int remove_version(struct store *store, const char *id, int versions, const char *version,
                          struct error *error)
{
    CLEANUP(close_fd) int lock = -1;
    CLEANUP(free_ptr) char *trash = NULL;
    int r = lock_for_removal(versions, version, &lock);

    if (r == -EBUSY)
        return error_set(error, "snapshot-busy", r, "Can't delete '%s@%s'", id, version);
    if (r == -ENOENT)
        return store_missing(store, id, version, error);
    /* From the rename on the snapshot is gone for everybody. If this process dies while it removes
     * the files, the next writer or garbage collection removes the rest. */
    r = hide_version(versions, version, &trash);
    if (r < 0)
        return error_set(error, "snapshot-write", r, "Can't delete '%s@%s'", id, version);
    store_record_damage(store, id, version, NULL);
    r = fault_point("image-delete", error);
    if (r < 0)
        return r;
    /* A renamed directory remains readable for processes on other machines that have it open. */
    if (!text_equal(trash, version) && !scratch_locks_reach_all(versions)) {
        kept_names_release_clients(versions, trash);
        return STORE_FREED_LATER;
    }
    r = kept_names_remove_with(versions, trash);
    if (r < 0)
        return error_set(error, "snapshot-write", r, "Can't remove all files of '%s@%s'", id,
                         version);
    return 0;
}

/* Whether <path>/<id>/versions has only deleted versions, which are removed later. */
static bool has_only_trash(int parent)
{
    CLEANUP(close_fd)
    int versions = file_open_beneath(parent, "versions", O_RDONLY | O_DIRECTORY, 0);
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;
    struct scratch_name name;

    if (versions < 0 || name_list_read(versions, &names) < 0)
        return false;
    for (size_t i = 0; i < names.count; i++) {
        if (scratch_name_parse(names.names[i], &name) < 0 || name.kind != SCRATCH_TRASH)
            return false;
    }
    return true;
}

/* Removes <path>/<id>/versions and <path>/<id> if they are empty, except for the files
 * SNAPSHOT_DONE and SNAPSHOT_USED. */
static void remove_empty(const struct store *store, const char *id)
{
    CLEANUP(close_fd) int root = open(store->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd)
    int parent = root < 0 ? -1 : openat(root, id, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (parent < 0 || (unlinkat(parent, "versions", AT_REMOVEDIR) < 0 && !has_only_trash(parent)))
        return;
    /* This file reports a successful capture, which has no snapshot any more. */
    (void)unlinkat(parent, SNAPSHOT_DONE, 0);
    (void)unlinkat(parent, SNAPSHOT_USED, 0);
    (void)unlinkat(root, id, AT_REMOVEDIR);
}

int directory_remove(struct store *store, const char *id, const char *version, struct error *error)
{
    CLEANUP(close_fd) int versions = directory_versions_open(store, id, error);
    int r;

    if (versions < 0)
        return versions;
    r = remove_version(store, id, versions, version, error);
    remove_empty(store, id);
    return r;
}

static uint64_t occupied_bytes(int versions, const char *name)
{
    CLEANUP(close_fd) int fd = file_open_beneath(versions, name, O_RDONLY | O_DIRECTORY, 0);
    CLEANUP(tree_done) struct tree tree = TREE_INIT;

    return fd < 0 || tree_read(fd, &tree, NULL) < 0 ? 0 : tree_allocated(&tree);
}

static int collect_scratch(const char *path, const char *id, int versions, const char *text,
                           bool dry_run, struct gc_result *result)
{
    CLEANUP(close_fd) int lock = -1;
    enum scratch_owner owner;
    struct scratch_name name;
    struct gc_item item;

    if (scratch_name_parse(text, &name) < 0)
        return 0;
    owner = scratch_claim(versions, text, &name, &lock);
    if (owner == SCRATCH_LIVES)
        return 0;
    item = (struct gc_item){.kind = name.kind == SCRATCH_TRASH ? GC_TRASH : GC_STAGING,
                            .id = text_copy(id),
                            .version = *id ? text_format("%" PRIu64, name.version) : NULL,
                            .path = text_format("%s/%s", path, text),
                            .bytes = occupied_bytes(versions, text),
                            .later = owner == SCRATCH_READ};
    if (owner == SCRATCH_UNKNOWN) {
        item.problem = text_copy("its owner may run on another machine");
    } else if (!item.later && !dry_run) {
        int r = kept_names_remove_with(versions, text);

        if (r < 0)
            item.problem = text_format("can't be removed: %s", strerror(-r));
    }
    return gc_result_add(result, &item);
}

int directory_collect_leftovers(int directory, const char *path, const char *id, bool dry_run,
                                struct gc_result *result)
{
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;
    int r = directory < 0 ? 0 : name_list_read(directory, &names);

    for (size_t i = 0; r == 0 && i < names.count; i++)
        r = collect_scratch(path, id, directory, names.names[i], dry_run, result);
    return r == -ENOMEM ? r : 0;
}

static int collect_id(const struct store *store, const char *id, bool dry_run,
                      struct gc_result *result)
{
    CLEANUP(close_fd) int versions = directory_versions_open(store, id, NULL);
    CLEANUP(free_ptr) char *path = text_format("%s/%s/versions", store->name, id);
    int r = directory_collect_leftovers(versions, path, id, dry_run, result);

    if (versions >= 0 && !dry_run)
        remove_empty(store, id);
    return r;
}

int directory_collect(struct store *store, const struct gc_options *options,
                      struct gc_result *result, struct error *error)
{
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;
    const char *id = options->id;
    bool dry_run = options->dry_run;
    int r = id ? 0 : directory_read_names(store, &names, error);

    if (r < 0)
        return r;
    if (id)
        r = collect_id(store, id, dry_run, result);
    for (size_t i = 0; r == 0 && i < names.count; i++) {
        if (snapshot_id_check(names.names[i], NULL) == 0)
            r = collect_id(store, names.names[i], dry_run, result);
    }
    return r < 0 ? error_set(error, "out-of-memory", r, "Too many snapshots") : 0;
}
