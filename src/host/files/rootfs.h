/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The changes that a container has made to its root file system, as one archive. It is saved from
 * an overlay while the container is frozen, and applied to the root of another container of the
 * same image. A whole tree (a tmpfs that belongs to the container) is saved in the same kind of
 * archive.
 *
 * The archive is a pax tar. Names, links, owners (as seen inside the container), modes, times,
 * holes and extended attributes are stored as tar stores them. Attributes in the namespace
 * "stasis.", which no kernel has, hold what tar has no field for: "stasis.root" on the first entry
 * names the kind of archive, "stasis.end" on the last one has the number of entries before it, and
 * "stasis.whiteout", "stasis.opaque", "stasis.socket", "stasis.mount-point" and "stasis.linked"
 * qualify an entry. A file with "stasis.contents" is only a hole in the archive; the value is the
 * number of the file in the bulk data of the snapshot (host/files/large-files.h).
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"
#include "host/files/period.h"

#define ROOTFS_ARCHIVE "rootfs.tar" /* name of the archive in a snapshot */

/* One line of /proc/<pid>/uid_map as this process reads it; see user_namespaces(7). */
struct id_range {
    uint32_t inside, outside, length;
};

/* A map without ranges means that ids are the same inside and outside. */
struct id_map {
    const struct id_range *ranges;
    size_t count;
};

struct rootfs_ids {
    struct id_map users, groups;
};

/* Counts of saved or applied objects. Mount points are only counted as such. */
struct rootfs_summary {
    uint64_t files, directories, symlinks, specials, hard_links;
    uint64_t whiteouts, opaque, mount_points;
    uint64_t bytes;          /* of file contents, without holes */
    uint64_t skipped;        /* changes of files that an unprivileged creator could not apply */
    char first_skipped[256]; /* the beginning of its path */
};

struct large_files;
struct bulk;

struct rootfs_source {
    int upper;  /* open directory of the overlay's upper layer, from overlay_open_upper() */
    int merged; /* open "/" as the container sees it, from /proc/<pid>/root */
    bool user_attributes; /* the overlay marks files with user.overlay.* (see struct overlay) */
    bool indexed;         /* mounted with index=on (see struct overlay) */
    /* Patterns of fnmatch(3) for what is left out, with everything below it; NULL at the end, or no
     * list at all. A pattern with a '/' is compared with the path from "/" on, and its '*' also
     * matches slashes ("/var/cache", "*.pyc/x"). A pattern without one is compared with the last
     * name ("__pycache__"). */
    const char *const *exclusions;
    /* When the runtime set the container up. What has not changed since is left out. */
    struct period setup;
    /* The members of this object are paths without the first slash, which are saved in spite of
     * `exclusions` and `setup`. It also has the directories above each of them. NULL: none. */
    const json_t *required;
    struct rootfs_ids ids;
    /* Takes the contents of large files. The caller calls large_files_save() before it lets the
     * container go on. NULL: contents of all files are in the archive. */
    struct large_files *large;
};

/*
 * Writes the archive at the current offset of `archive_fd`, and neither flushes nor closes it. The
 * container must be frozen. /proc, /sys, /dev and files that container runtimes make are always
 * left out. A directory that is a mount point is saved, what is mounted there is not. Errors:
 * "rootfs-save", "rootfs-owner", "disk-full".
 */
int rootfs_save(const struct rootfs_source *source, int archive_fd, struct rootfs_summary *ret,
                struct error *error);

struct rootfs_apply_options {
    struct rootfs_ids ids; /* ids of the target container */
    bool devices; /* whether device nodes may be made; if not, an archive with one is refused */
    /* Credentials of the process that the files are for, with ids as inside the container. An
     * archive is refused if it has setuid files, setgid files or file capabilities that this
     * process could not have made. Other changes that it could not have made are skipped, except
     * for its own files in a tree. Files for an unprivileged user are made with that user's rights
     * only. NULL: no such checks. */
    const struct credentials *creator;
    /* contents of large files; NULL: an archive that refers to some is refused */
    const struct bulk *bulk;
    /* Only for kept_files_restore(): for some absolute paths, the path to create instead. */
    const json_t *aliases;
};

/* Returns whether a process could have made a file with this owner and mode, which may have the
 * setuid or setgid bit. */
bool rootfs_may_be_made(const struct credentials *creator, uint32_t mode, uint32_t user,
                        uint32_t group);

/*
 * Applies the archive to the root directory `target_root`, as its container sees it
 * (/proc/<pid>/root). `archive_fd` is a regular file and is read from its start. The whole archive
 * is checked before anything is written. Only the mount of `target_root` is written to, and no
 * symbolic link is followed. Applying an archive twice has the same result as applying it once.
 * Needs root.
 *
 * Errors: "rootfs-archive", "rootfs-read-only", "rootfs-mount", "rootfs-owner", "rootfs-attribute",
 * "rootfs-device", "target-privileges", "rootfs-apply", "disk-full".
 */
int rootfs_apply(int archive_fd, int target_root, const struct rootfs_apply_options *options,
                 struct rootfs_summary *ret, struct error *error);

/* Reads an archive of either kind to its end, checks it and counts its contents. Errors:
 * "rootfs-archive", "rootfs-device", "target-privileges", "snapshot-extents". */
int rootfs_archive_check(int archive_fd, const struct rootfs_apply_options *options,
                         struct rootfs_summary *ret, struct error *error);

struct tree_source {
    int directory;                 /* all of it is saved, except for other mounts below it */
    const char *const *exclusions; /* as in struct rootfs_source; "/" is `directory` */
    /* files of this user (not directories) are left out; NULL: none */
    const uint32_t *without_user;
    struct rootfs_ids ids;
    struct large_files *large; /* as in struct rootfs_source */
};

/* Like rootfs_save(), for a whole directory. */
int tree_save(const struct tree_source *source, int archive_fd, struct rootfs_summary *ret,
              struct error *error);

/* Like rootfs_apply(), for a whole directory. Afterwards `directory` holds what the archive holds,
 * and nothing else but other mounts and files that the user of the target may not remove. */
int tree_apply(int archive_fd, int directory, const struct rootfs_apply_options *options,
               struct rootfs_summary *ret, struct error *error);
