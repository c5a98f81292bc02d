/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the archive that rootfs.h describes, one call for each object. Private to src/host/files.
 */
#pragma once

#include <archive.h>
#include <archive_entry.h>
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

#include "data/copy/engine.h"
#include "host/files/rootfs.h"

/* Extended attributes for what tar has no field for. */
#define MARK_PREFIX "stasis."
#define MARK_ROOT MARK_PREFIX "root"
#define MARK_END MARK_PREFIX "end"
#define MARK_WHITEOUT MARK_PREFIX "whiteout"
#define MARK_OPAQUE MARK_PREFIX "opaque"
#define MARK_SOCKET MARK_PREFIX "socket"
#define MARK_MOUNT_POINT MARK_PREFIX "mount-point"
#define MARK_LINKED MARK_PREFIX "linked"
#define MARK_CONTENTS MARK_PREFIX "contents"

#define ROOT_OF_OVERLAY "overlay 1"
#define ROOT_OF_TREE "tree 1"

/* Name of an object while it is being made. Archives never contain it. */
#define TEMPORARY_NAME ".stasis-rootfs-new"

/* A file with several hard links. */
struct file_group {
    char *first; /* path of the first link that was saved */
    uint32_t links, seen;
};

struct rootfs_writer {
    struct archive *archive;
    struct archive_entry *entry;
    int fd;
    int broken; /* negative errno of the first write that failed; nothing is written afterwards */
    const struct rootfs_ids *ids;
    struct large_files *large; /* NULL: contents of all files go into the archive */
    char *buffer, *names, *value;
    void *zeroes;            /* mapping that holes are written from; NULL until the first hole */
    json_t *groups_by_inode; /* "dev:inode" -> index */
    json_t *linked;          /* saved paths of files with several hard links */
    struct file_group *groups;
    size_t group_count;
    uint64_t entries;
    struct rootfs_summary summary;
};

#define ROOTFS_WRITER_INIT ((struct rootfs_writer){0})

/* Starts an archive. `kind` is ROOT_OF_OVERLAY or ROOT_OF_TREE. The first entry has the mode, owner
 * and attributes of the open directory `root`. `ids` is borrowed. Errors: "rootfs-save",
 * "rootfs-owner", "disk-full". */
int rootfs_writer_open(struct rootfs_writer *writer, int archive_fd, const char *kind, int root,
                       const struct rootfs_ids *ids, struct error *error);

/* Adds the object `name` in `directory` under the path `path`. `st` comes from name_stat(). */
int rootfs_writer_add(struct rootfs_writer *writer, int directory, const char *name,
                      const char *path, const struct statx *st, bool opaque, struct error *error);
int rootfs_writer_whiteout(struct rootfs_writer *writer, const char *path, struct error *error);
int rootfs_writer_mount_point(struct rootfs_writer *writer, const char *path, bool directory,
                              struct error *error);

/* Returns the hard links of a file that has been saved already, or NULL. */
struct file_group *rootfs_writer_group(const struct rootfs_writer *writer, const struct statx *st);

/* Returns whether a file with several hard links was saved under this path. */
bool rootfs_writer_has_linked(const struct rootfs_writer *writer, const char *path);

/* Writes the end mark. A reader refuses an archive without one. */
int rootfs_writer_close(struct rootfs_writer *writer, struct error *error);
void rootfs_writer_done(struct rootfs_writer *writer);

/* Sets the error "disk-full" for a full disk or an exhausted quota, "rootfs-save" otherwise. */
static inline int rootfs_save_error(struct error *error, int number, const char *path)
{
    return error_set(error, copy_write_code(number, "rootfs-save"), number, "Can't save /%s", path);
}
