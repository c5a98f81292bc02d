/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the objects of an archive into a target directory, one call for each. Private to
 * src/host/files, and to the files that a restore puts back (host/state/kept-files.c). */
#pragma once

#include <stdint.h>
#include <sys/stat.h>

#include "host/files/impersonation.h"
#include "host/files/reader.h"
#include "host/files/writer.h"

struct rootfs_target {
    int root;
    uint64_t mount; /* id of the only mount that may be written to */
    const struct rootfs_ids *ids;
    const struct credentials *creator; /* as in struct rootfs_apply_options */
    const struct bulk *bulk;
    const char *temporary; /* name of an object while it is being made */
    /* staging directory of that name, unless `creator` is unprivileged; -1: not made yet */
    int staging;
    bool filled;       /* the staging directory has the large files, named by their numbers */
    bool adds_only;    /* existing objects are never replaced: -EEXIST */
    struct stat made;  /* the last new object, hard links apart */
    char *parent_path; /* path of `parent`: consecutive entries mostly share their directory */
    int parent;
    char *names, *value;
};

#define ROOTFS_TARGET_INIT \
    ((struct rootfs_target){.root = -1, .temporary = TEMPORARY_NAME, .staging = -1, .parent = -1})

/* Prepares a target. The caller already impersonates the creator of `options`, which are
 * borrowed. Error: "rootfs-apply". */
int rootfs_target_open(struct rootfs_target *target, int root,
                       const struct rootfs_apply_options *options, struct error *error);
void rootfs_target_done(struct rootfs_target *target);

struct large_content;

/* Makes all large files in parallel, in the staging directory; rootfs_target_add_file() moves them
 * to their paths. Does nothing for an unprivileged creator. Errors: "rootfs-apply" and those of
 * large_files_load(). */
int rootfs_target_load_large_files(struct rootfs_target *target,
                                   const struct large_content *contents, size_t count,
                                   struct error *error);

/* Removes the staging directory. rootfs_target_done() does that, too. */
void rootfs_target_close_staging(struct rootfs_target *target);

/* Returns the open directory that holds `path`, which the target keeps, or a negative errno: -EXDEV
 * when it is on another mount. */
int rootfs_target_parent(struct rootfs_target *target, const char *path);

/* Each function makes the object of one entry and replaces what was there. The contents of a file
 * come from the reader. An existing directory stays, with its contents, and gets the metadata of
 * the entry. Errors: those of rootfs_apply(). */
int rootfs_target_add_file(struct rootfs_target *target, const struct rootfs_entry *entry,
                           struct rootfs_reader *reader, struct error *error);
int rootfs_target_add_directory(struct rootfs_target *target, const struct rootfs_entry *entry,
                                struct error *error);
int rootfs_target_add_node(struct rootfs_target *target, const struct rootfs_entry *entry,
                           struct error *error);
int rootfs_target_add_hard_link(struct rootfs_target *target, const struct rootfs_entry *entry,
                                struct error *error);
int rootfs_target_apply_whiteout(struct rootfs_target *target, const struct rootfs_entry *entry,
                                 struct error *error);
int rootfs_target_add_mount_point(struct rootfs_target *target, const struct rootfs_entry *entry,
                                  struct error *error);

/* Contents of a regular file, in an open file from an offset on. */
struct file_contents {
    int fd;
    off_t offset;
};

/* Copies `size` bytes to `offset` in the file `to`, which ends before that. Holes stay holes.
 * Returns 0 or a negative errno. */
int file_contents_copy(const struct file_contents *contents, off_t size, int to, off_t offset);

/* Like rootfs_target_add_file(), with contents that are not in an archive. */
int rootfs_target_copy_file(struct rootfs_target *target, const struct rootfs_entry *entry,
                            const struct file_contents *contents, struct error *error);

/* Sets the modification time of a directory, once nothing more is made in it. A directory that is
 * gone is no error. */
int rootfs_target_set_directory_time(struct rootfs_target *target, const char *path,
                                     const struct timespec *mtime, struct error *error);

/* rootfs_entry_is_permitted() returns whether `creator` could have made the entry in the target. If
 * so, and the entry is a file that exists, rootfs_entry_replaces_file() returns whether a new file
 * replaces the old one, rather than new contents in the same file (permit.c). */
bool rootfs_entry_is_permitted(struct rootfs_target *target, const struct rootfs_entry *entry,
                               const struct credentials *creator);
bool rootfs_entry_replaces_file(struct rootfs_target *target, const struct rootfs_entry *entry,
                                const struct credentials *creator);

/* Sets owner, mode and extended attributes of an open object (O_PATH suffices), and its times
 * unless it is a directory (metadata.c). */
int object_set_metadata(struct rootfs_target *target, int fd, const struct rootfs_entry *entry,
                        struct error *error);

/* Sets only the attributes "user.*", which needs write permission and no ownership. */
int object_set_user_attributes(struct rootfs_target *target, int fd,
                               const struct rootfs_entry *entry, struct error *error);

/* Changes the mode of a directory (metadata.c). Returns 0 or a negative errno. */
int rootfs_target_set_directory_mode(struct rootfs_target *target, const char *path, mode_t mode);

/* Returns whether making the entry would change more than times. */
bool rootfs_entry_would_change(struct rootfs_target *target, const struct rootfs_entry *entry);

/* Sets the error "disk-full", "rootfs-read-only" or "rootfs-apply", depending on the errno
 * `number`. */
int rootfs_apply_error(struct error *error, int number, const char *path);
