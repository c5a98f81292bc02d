/* SPDX-License-Identifier: Apache-2.0 */
#include "store/damage.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "basic/file.h"
#include "basic/text.h"
#include "format/manifest.h"
#include "snapshot/snapshot.h"

enum { PROBLEM_MAXIMUM = 1024 };

/* The file is outside of the version, in which it would be foreign. */
static char *record_name(const char *version)
{
    return text_format("damaged-%s", version);
}

static int open_id_directory(const struct store *store, const char *id)
{
    const char *path = store_name(store);
    CLEANUP(close_fd) int root = *path == '/' ? open(path, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;

    return root < 0 ? -1 : file_open_beneath(root, id, O_RDONLY | O_DIRECTORY, 0);
}

void store_record_damage(const struct store *store, const char *id, const char *version,
                         const char *problem)
{
    CLEANUP(close_fd) int directory = open_id_directory(store, id);
    CLEANUP(free_ptr) char *name = record_name(version);

    if (directory < 0)
        return;
    if (problem)
        (void)file_write_atomic(directory, name, problem, strnlen(problem, PROBLEM_MAXIMUM));
    else
        (void)unlinkat(directory, name, 0);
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
    CLEANUP(free_ptr) char *reference = text_format("%s@%s", entry->id, entry->version);
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    const struct manifest *contents;

    if (store_materialize(store, reference, -1, &snapshot, NULL) < 0)
        return false;
    contents = snapshot_contents(snapshot);
    for (size_t i = 0; i < contents->file_count; i++) {
        if (is_changed_since(snapshot_stored(snapshot), contents->files[i].path, found))
            return true;
    }
    return is_changed_since(snapshot_stored(snapshot), ".", found);
}

static void show_entry_damage(struct store *store, struct snapshot_entry *entry)
{
    CLEANUP(close_fd) int directory = open_id_directory(store, entry->id);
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
    for (size_t i = 0; i < list->count; i++) {
        if (list->entries[i].state == SNAPSHOT_COMPLETE)
            show_entry_damage(store, &list->entries[i]);
    }
}
