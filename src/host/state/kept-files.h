/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that CRIU opens again by name for the restored processes, and that may be missing by then.
 * Programs remove their own temporary files, pid files and lock files when they end. A restored
 * copy does that too, and then every later restore would fail. A reboot empties /tmp and /run. So
 * small files are saved with the snapshot and restored if they are missing. Existing files are
 * never changed.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include "base/basic/error.h"
#include "base/proc/mounts.h"
#include "host/criu/images/credentials.h"
#include "host/criu/images/images.h"
#include "host/files/rootfs.h"

#define KEPT_FILES_ARCHIVE "files.tar"

/* Contents of open temporary directories, for directories that have to be created again. */
#define KEPT_DIRECTORIES_ARCHIVE "directories.tar"

/* Limit for all files that are saved with one snapshot, in bytes. */
#define KEPT_FILES_MAXIMUM ((uint64_t)256 << 20)

/* Limit for the length of a file with holes: libarchive's tar writer processes every byte of a
 * hole. */
#define KEPT_LENGTH_MAXIMUM ((uint64_t)16 << 30)

/* Returns whether the path is in a temporary directory, such as /tmp or /run, or in an emptyDir
 * volume. `mounts`: those of the container; NULL outside a container. */
bool kept_file_is_temporary(const char *path, const struct mount_table *mounts);

/* Returns the size on disk up to which a file is saved, or 0 if it never is. `written` means that
 * the file is open for writing. */
uint64_t kept_file_limit(const char *path, const struct mount_table *mounts, bool written);

/* Returns whether a temporary directory is small enough to save all of it. `store` is the open
 * directory with the snapshots, which is skipped; -1: none. */
bool kept_directory_is_small(int directory, int store);

struct kept_files_request {
    const struct criu_file *files; /* from criu_images_files() */
    size_t count;
    int snapshot; /* open directory of the whole snapshot */
    int root;     /* open "/" as the processes see it */
    const struct rootfs_ids *ids;
    const struct mount_table *mounts; /* of the container; NULL outside a container */
    const json_t *remaps;  /* list from host/state/remap.h, whose permanent names are saved, too */
    const json_t *folders; /* further ones to save without their contents, from json_build_name() */
    /* The paths whose members are true are saved, and don't count for any limit. NULL: none. */
    const json_t *created;
    /* Threads whose rights count: a file that none of them may read is only saved if one has it
     * open. NULL: no such check. */
    const struct criu_threads *readers;
    /* Returns whether a path is saved in another way. NULL: none is. */
    bool (*is_saved)(const char *path, const void *context);
    const void *context;
};

/* Writes the two archives (host/files/rootfs.h) while the processes are frozen. An archive without
 * files is not created. Errors: "rootfs-save", "disk-full", "snapshot-write". */
int kept_files_save(const struct kept_files_request *request, struct error *error);

/* A file that was restored. */
struct kept_file {
    char *path;       /* without the leading "/" */
    struct stat made; /* what it was then */
};

struct kept_files {
    struct kept_file *files;
    size_t count;
};

#define KEPT_FILES_INIT ((struct kept_files){0})

/*
 * Creates missing files and directories of the archive before CRIU restores the processes. Other
 * restores may do the same at the same time. A file stays missing if its directory was a mount
 * point in the source and isn't one now. With `contents`, only files in directories that are in
 * `made` already are created.
 *
 * `made` gains the created files, also on failure. Errors: "rootfs-archive", "rootfs-device",
 * "target-privileges", "rootfs-apply", "disk-full".
 */
int kept_files_restore(int archive, int root, const struct rootfs_apply_options *options,
                       bool contents, struct kept_files *made, struct error *error);

/* Does the same for the entries whose path `includes` accepts. NULL: for all. `creator` is a user
 * of the machine, or NULL for root. */
int kept_files_restore_some(int archive, int root, const struct credentials *creator,
                            bool (*includes)(const char *, const void *), const void *context,
                            struct kept_files *made, struct error *error);

/* Removes the restored files after a failed restore, when its processes have ended. Files that were
 * changed since or are in use stay: another restore may have found them and continues with them. */
void kept_files_remove(const struct kept_files *files, int root);
void kept_files_done(struct kept_files *files);

/* Shared by kept-files.c and kept-files-save.c. Opens the directory that holds `path` ("tmp/x"),
 * also on other mounts. Saved paths contain no symbolic links. */
int kept_file_open_parent(int root, const char *path);
bool kept_file_is_mount(const struct statx *st);
