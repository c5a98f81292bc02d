/* SPDX-License-Identifier: Apache-2.0 */
/* The target container of a restore: checks whether the snapshot fits, and the helper (nsrestore)
 * that works inside. Private to src/operations/restore. */
#pragma once

#include "base/basic/leaf.h"
#include "base/basic/name-list.h"
#include "base/proc/tree.h"
#include "base/protocol/nsrestore.h"
#include "host/container/view.h"
#include "operations/restore/container/authority.h"
#include "operations/restore/container/restore.h"
#include "operations/restore/marker.h"
#include "operations/restore/steps.h"

struct target_mount {
    int fd; /* detached mount */
    const char *point;
};

enum { TARGET_MOUNTS_MAXIMUM = CONTAINER_TMPFS_MAXIMUM };

/* tmpfs mounts with the contents from the snapshot, not attached yet. */
struct target_mounts {
    struct target_mount list[TARGET_MOUNTS_MAXIMUM + 1];
    size_t count;
};

/* A running nsrestore process (helper.c). */
struct target_helper {
    pid_t pid;
    int control;
    int output; /* its standard output, which closes when it has ended */
    /* its new mount namespace; while this is open, the kernel doesn't reuse the inode number */
    int mounts;
};

#define TARGET_HELPER_INIT \
    ((struct target_helper){.pid = -1, .control = -1, .output = -1, .mounts = -1})

struct container_restore {
    struct restore common;
    const struct container_restore_request *request;
    struct saved_archive *tmpfs; /* those that are restored */
    size_t tmpfs_count;
    struct container_view target;
    pid_t copy_of; /* in a rehearsal: first process of the container that `target` imitates */
    struct authority authority; /* rights of the target */
    int user_namespace;         /* open user namespace of the target; -1: ours */
    struct leaf port_keeper;    /* process that keeps the ports that the restore needs */
    struct leaf stopper;        /* process that keeps the target's processes stopped */
    struct leaf launcher;       /* process that becomes the helper */
    struct leaf guard;          /* process that undoes the changes to files */
    struct helper *image_watch; /* process that reports an image that hangs; or NULL */
    bool guarded;               /* it is ready, and files may have been changed */
    struct bulk *bulk;          /* contents of large files, while files are written */
    struct target_mounts mounts;
    struct target_helper helper;
    struct marker marker;
    int criu_receiver, criu_sender; /* socket pair over which CRIU's own socket arrives */
    bool waits;                     /* the target has an entry point that waits for the restore */
    char *rights;                   /* for CRIU, from authority_describe(); NULL: it keeps ours */
    pid_t first; /* first restored process, in the machine's pid namespace; 0: not created yet */
};

/* Compares the source container with the target, and changes nothing (check.c). Errors:
 * "mount-missing", "volume-missing", "target-terminal". */
int target_check(const struct container_restore *restore, struct error *error);

/* Checks that the target has the build of the GPU driver whose libraries the snapshot needs
 * (check-driver.c). Error: "driver-differs". */
int target_check_driver(const struct container_restore *restore, struct error *error);

/* Reports a note, from another process, if the prefetch waits long for a file of the target's image
 * (image-reads.c). */
void target_watch_image(struct container_restore *restore);

/* Refuses a copy of which the prefetch has found a page unreadable. Error: "image-unreadable". */
int target_check_image_reads(const struct container_restore *restore, struct error *error);

/* Changes the error to "image-unreadable" if such a file fails or hangs, and can be its cause. */
void target_blame_image(struct container_restore *restore, struct error *error);

/* Reads the rights of the target (authority.c). Error: "seccomp-unreadable". */
int target_read_authority(struct container_restore *restore, struct error *error);

/* Adds the target's seccomp filters to all threads in `common.images` that have some, and its
 * security label to all threads. */
int target_add_protection(const struct container_restore *restore, struct error *error);

/* Checks that `common.images`, which CRIU will read, give no process more rights than the target
 * has. Errors: "criu-images", "target-privileges", "own-privileges". */
int target_check_images(struct container_restore *restore, struct error *error);

/* Stops the target's own processes until the end of the restore. The first function starts that,
 * the second one waits until they have stopped (stopper.c). Errors: "target-traced", "target-busy",
 * "target-gone", "target-open". */
int target_stopper_start(struct container_restore *restore, struct error *error);
int target_stopper_wait(const struct container_restore *restore, struct error *error);

/* Checks the rights of the restored processes in `tree`, as the kernel reports them. They are
 * complete and have not run yet. */
int target_check_processes(const struct container_restore *restore, const struct process_tree *tree,
                           struct error *error);

/* Checks that a restored process is in the right namespaces (check-restored.c). `process` is its
 * open /proc/<pid>. */
int target_check_namespaces(const struct container_restore *restore, int process, pid_t pid,
                            struct error *error);

/* Lowers the limits and priorities of the restored processes to those of the target (limits.h), and
 * reports it if that changes anything. */
int target_lower_limits(const struct container_restore *restore, const struct process_tree *tree,
                        struct error *error);

/* Adapts the sockets in `common.images` to the target's network, and reserves the ports there for
 * as long as `port_keeper` lives (network.c). */
int target_adapt_network(struct container_restore *restore, struct error *error);

/* Applies the changed files of the source container to the target's "/" (files.c). */
int target_apply_rootfs(const struct container_restore *restore, struct error *error);

/* Returns the options with which files of the snapshot are written to the target. */
struct rootfs_apply_options target_apply_options(const struct container_restore *restore);

/* The guard undoes the changes to the target's files unless the restore succeeds (guard.c). These
 * functions are called in this order; the last one also after any failure.
 *
 * The first one starts the guard, once the target's processes are stopped. The second one waits
 * until it has recorded the target: from then on, files may be changed. Errors: "snapshot-read",
 * and those of rootfs_apply(). */
int target_guard_start(struct container_restore *restore, struct error *error);
int target_guard_begin(struct container_restore *restore, struct error *error);

/* Creates missing files that the processes had open. Errors: those of kept_files_restore(). */
int target_guard_create_missing_files(const struct container_restore *restore, struct error *error);

/* Call it when the helper has started, before CRIU gets its request. Writes the marker. */
int target_guard_follow_helper(const struct container_restore *restore, struct error *error);

/* Keeps the changes, or undoes them when no restored process is left, and ends the guard. An error
 * means that some of them could not be undone. */
int target_guard_finish(struct container_restore *restore, bool keep, struct error *error);

/* Names that did not exist in the target, and that the restore may create (leftovers.c). */
struct target_leftovers {
    struct name_list directories; /* children before their parents */
    struct name_list sockets;
    char **ghosts, **ghost_directories; /* see host/state/remap.h */
};

/* The first function is called before any change, the second one after the files are restored. */
void target_leftovers_add_directories(struct target_leftovers *leftovers,
                                      const struct container_restore *restore);
void target_leftovers_add_images(struct target_leftovers *leftovers,
                                 const struct container_restore *restore);
void target_leftovers_remove(struct target_leftovers *leftovers,
                             const struct container_restore *restore);
void target_leftovers_done(struct target_leftovers *leftovers);

/* Creates the tmpfs mounts of the snapshot, with their contents. The caller frees them with
 * target_mounts_done(). */
int target_make_mounts(const struct container_restore *restore, struct target_mounts *ret_mounts,
                       struct error *error);

/* Returns the SELinux context for a tmpfs that replaces `own` (may be NULL) among the target's
 * `mounts`, or NULL. The caller frees it. */
char *target_mount_label(const struct mount_table *mounts, const struct mount *own);

/* Writes the contents of the tmpfs mounts. The memory counts in the control group of the caller. */
int target_fill_mounts(const struct container_restore *restore, const int *mounts,
                       struct error *error);

/* Adds a tmpfs with files that tell the restored processes who they are now (identity.c). */
int target_make_identity(const struct container_restore *restore, struct target_mounts *mounts,
                         struct error *error);
void target_mounts_done(struct target_mounts *mounts);

/* Input of the process that becomes the helper. */
struct launch_order {
    char program[4096];
    int plan, output; /* descriptors of the parent; `output` becomes standard output */
    /* further descriptors that the helper gets, by their numbers in the parent */
    int fds[2 * NSRESTORE_DESCRIPTORS_MAXIMUM];
    size_t count;
};

/* Starts a process that joins the target's control groups, fills its new tmpfs mounts, and becomes
 * the helper (launcher.c). These functions are called in this order. Errors: "cgroup-join",
 * "target-gone", "shm-load", and those of tree_apply(). */
int target_launcher_start(struct container_restore *restore, struct error *error);
int target_launcher_fill(const struct container_restore *restore,
                         const struct target_mounts *mounts, struct error *error);
int target_launch_helper(struct container_restore *restore, const struct launch_order *order,
                         struct error *error);

/* Starts the helper, and waits until it has entered the target and started CRIU. `inherited` has
 * the replacements of external files, in the order of the manifest. */
int target_helper_start(struct container_restore *restore, const int *inherited,
                        struct error *error);

/* Sends a request to the helper and waits for the response (base/protocol/nsrestore.h). */
int target_helper_request(const struct target_helper *helper, const char *message,
                          struct error *error);

/* Waits until the helper has ended, and returns what it printed, or NULL. If it was not released,
 * this makes it undo its work. */
json_t *target_helper_finish(struct target_helper *helper);

/* Does the same, and then kills all processes in the helper's mount namespace, in case it was
 * killed itself. */
void target_helper_undo(struct target_helper *helper);
