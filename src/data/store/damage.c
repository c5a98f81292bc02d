/* SPDX-License-Identifier: Apache-2.0 */
#include "data/store/damage.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/format/manifest.h"
#include "data/store/directory.h"
#include "data/store/version.h"

enum { PROBLEM_MAXIMUM = 1024 };

/* The file is outside of the version, in which it would be foreign. */
static char *record_name(const char *version)
{
    return text_format("damaged-%s", version);
}

void store_record_damage(struct store *store, const char *id, const char *version,
                         const char *problem)
{
    CLEANUP(free_ptr) char *name = record_name(version);
    CLEANUP(free_ptr) char *text = problem ? text_format("%.*s", PROBLEM_MAXIMUM, problem) : NULL;

    if (store->is_directory)
        (void)board_put(&(struct board){store, BOARD_SNAPSHOT, id}, name, text);
}

static bool is_changed_since(int directory, const char *path, struct timespec since)
{
    CLEANUP(close_fd) int fd = file_open_beneath(directory, path, O_PATH, 0);
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0)
        return false;
    return st.st_ctim.tv_sec != since.tv_sec ? st.st_ctim.tv_sec > since.tv_sec
                                             : st.st_ctim.tv_nsec > since.tv_nsec;
}

/* Files may have been copied from a backup. */
static bool may_be_repaired(struct store *store, const struct snapshot_entry *entry,
                            struct timespec found)
{
    CLEANUP(close_version) struct store_version *version = NULL;
    CLEANUP(free_manifest) struct manifest *manifest = NULL;

    if (store->ops->lease(store, entry->id, entry->version, &version, NULL) < 0 ||
        version_manifest(version, &manifest, NULL) < 0)
        return false;
    for (size_t i = 0; i < manifest->file_count; i++) {
        if (is_changed_since(version->directory, manifest->files[i].path, found))
            return true;
    }
    return is_changed_since(version->directory, ".", found);
}

static void show_entry_damage(struct store *store, struct snapshot_entry *entry)
{
    CLEANUP(close_fd) int root = open(store->name, O_PATH | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd) int directory = directory_open_child(root, entry->id, false);
    CLEANUP(free_ptr) char *name = record_name(entry->version), *problem = NULL;
    struct stat st;

    if (directory < 0 || fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
        file_read_regular(directory, name, PROBLEM_MAXIMUM, &problem, NULL) < 0 ||
        may_be_repaired(store, entry, st.st_mtim))
        return;
    entry->state = SNAPSHOT_DAMAGED;
    entry->problem = text_to_utf8(problem);
}

void store_show_damage(struct store *store, struct snapshot_list *list)
{
    for (size_t i = 0; store->is_directory && i < list->count; i++) {
        if (list->entries[i].state == SNAPSHOT_COMPLETE)
            show_entry_damage(store, &list->entries[i]);
    }
}
