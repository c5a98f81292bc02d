/* SPDX-License-Identifier: Apache-2.0 */
#include "data/store/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"

static int compare_entries(const void *a, const void *b)
{
    return strcmp(((const struct tree_entry *)a)->path, ((const struct tree_entry *)b)->path);
}

static int add_tree_entry(struct tree *tree, char *path, const struct stat *st)
{
    if (tree->count >= TREE_ENTRIES_MAXIMUM)
        return -EFBIG;
    if (ARRAY_GROW(tree->entries, tree->count) < 0)
        return -ENOMEM;
    tree->entries[tree->count++] = (struct tree_entry){.path = path, .stat = *st};
    return 0;
}

static uint64_t read_mount_id(int directory, const char *name)
{
    struct statx st = {0};
    int flags = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;

    return statx(directory, name, flags, STATX_MNT_ID, &st) == 0 && (st.stx_mask & STATX_MNT_ID)
               ? st.stx_mnt_id
               : 0;
}

/* Whether a directory and its entry are on the same mount. A different device number does not
 * always mean that something is mounted there: an overlay over several file systems shows different
 * numbers for files and directories. */
static bool is_on_same_mount(int directory, const char *name)
{
    uint64_t mount = read_mount_id(directory, "");

    return mount != 0 && mount == read_mount_id(directory, name);
}

static int read_directory(int fd, const char *prefix, unsigned depth, dev_t device,
                          struct tree *tree);

static int read_entry(int directory, const char *prefix, const char *name, unsigned depth,
                      dev_t device, struct tree *tree)
{
    char *path = prefix ? text_format("%s/%s", prefix, name) : text_copy(name);
    CLEANUP(close_fd) int fd = -1;
    struct stat st;
    int r = fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) < 0 ? -errno : 0;

    if (r == 0 && st.st_dev != device && is_on_same_mount(directory, name))
        st.st_dev = device;
    if (r == 0)
        r = add_tree_entry(tree, path, &st);
    if (r < 0) {
        free(path);
        /* ENOENT: the file was removed after it was listed, as happens while a snapshot is
         * written. */
        return r == -ENOENT ? 0 : r;
    }
    if (!S_ISDIR(st.st_mode) || st.st_dev != device)
        return 0;
    if (depth >= TREE_DEPTH_MAXIMUM)
        return -ELOOP;
    fd = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 ? -errno : read_directory(fd, path, depth + 1, device, tree);
}

static int read_directory(int fd, const char *prefix, unsigned depth, dev_t device,
                          struct tree *tree)
{
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;
    int r = name_list_read(fd, &names);

    for (size_t i = 0; r == 0 && i < names.count; i++)
        r = read_entry(fd, prefix, names.names[i], depth, device, tree);
    return r;
}

int tree_read(int directory, struct tree *ret_tree, struct error *error)
{
    struct tree tree = TREE_INIT;
    struct stat st;
    int r =
        fstat(directory, &st) < 0 ? -errno : read_directory(directory, NULL, 0, st.st_dev, &tree);

    if (r < 0) {
        tree_done(&tree);
        return error_set(error, "snapshot-read", r, "Can't list the files of the snapshot");
    }
    if (tree.count)
        qsort(tree.entries, tree.count, sizeof *tree.entries, compare_entries);
    *ret_tree = tree;
    return 0;
}

const struct tree_entry *tree_find(const struct tree *tree, const char *path)
{
    const struct tree_entry key = {.path = (char *)(uintptr_t)path};

    return tree->count ? bsearch(&key, tree->entries, tree->count, sizeof key, compare_entries)
                       : NULL;
}

void tree_done(struct tree *tree)
{
    for (size_t i = 0; i < tree->count; i++)
        free(tree->entries[i].path);
    free(tree->entries);
    *tree = TREE_INIT;
}

bool tree_is_directory(const struct tree_entry *entry, dev_t device)
{
    return S_ISDIR(entry->stat.st_mode) && entry->stat.st_dev == device;
}

uint64_t tree_allocated(const struct tree *tree)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < tree->count; i++)
        bytes += (uint64_t)tree->entries[i].stat.st_blocks * 512;
    return bytes;
}
