/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records of workloads that `snapshotctl run` has started or `snapshotctl restore` has restored.
 * Each has a name and a directory <state>/.workloads/<name>/ with these files:
 *
 *     record.json   struct workload
 *     log           standard output and standard error
 *     exit.json     exit status, after the workload has ended
 *     stopped       empty; workload_stop() was called for it
 *     lock          locked by the supervisor while the workload runs
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/outputs.h"

enum workload_mode {
    WORKLOAD_OWN_PIDS,  /* in its own pid and mount namespaces */
    WORKLOAD_HOST_PIDS, /* in the namespaces of the machine */
};

enum { WORKLOAD_ENDED_KEPT = 100 };

/* Member of a record and of a manifest: the mapped files that a workload has created, as names from
 * json_build_name(). A copy inherits the list, because these files are older than the copy. */
#define WORKLOAD_CREATED_FILES "created_files"

struct workload {
    char *name;
    enum workload_mode mode;
    pid_t supervisor, root, main; /* pids in the namespace of the machine */
    pid_t root_inner, main_inner; /* pids in their own pid namespace */
    uint64_t supervisor_start;    /* clock ticks since boot; identifies it together with its pid */
    uint64_t root_start, main_start; /* the same; 0: workload_save() reads it */
    json_t *command;                 /* array of strings */
    char *started;                   /* date */
    char *snapshot;                  /* ID@VERSION from which it was restored, or NULL */
    char *saved;                     /* ID@VERSION of the checkpoint that ended it, or NULL */
    char *saved_in;                  /* the store of that snapshot (store_name()), or NULL */
    uint64_t saved_in_inode; /* of the store's directory; 0: unknown, or it has no directory */
    char *firewall; /* it blocks the connections until a restore (base/proc/firewall.h), or NULL */
    char *stdio;    /* "log", "pty" or "inherit" */
    struct outputs outputs; /* those that it shares with its owner */
    json_t *created_files;  /* WORKLOAD_CREATED_FILES of its snapshot, or NULL */
    bool private_shm;
};

/* The snapshot that a workload is restored from. */
struct workload_origin {
    const char *snapshot; /* ID@VERSION */
    const char *store;    /* from store_name() */
};

#define WORKLOAD_INIT ((struct workload){.supervisor = -1, .root = -1, .main = -1})

void workload_done(struct workload *workload);

/*
 * Claims a name for a new workload: creates its directory and locks it. `origin` is NULL if it is
 * not restored. The new workload replaces one that has ended. But if that is saved in another
 * snapshot, it gets another name, because only its record protects the snapshot. Of all others that
 * have ended, only the newest WORKLOAD_ENDED_KEPT and the saved ones remain. The caller closes both
 * descriptors; the lock lasts until all duplicates of `ret_lock` are closed. "workload-exists"
 * (-EEXIST): a workload with this name is running. "snapshot-id", "system".
 */
int workload_claim(const char *state, const char *name, const struct workload_origin *origin,
                   int *ret_directory, int *ret_lock, struct error *error);

/* Returns the first of "<stem>", "<stem>-2", "<stem>-3" and so on that no workload has which runs
 * or is saved in another snapshot than `origin` (NULL: in any). The caller frees it. */
char *workload_free_name(const char *state, const char *stem, const struct workload_origin *origin);

/* Gives a workload that has ended another name. Returns false if a workload has that already. */
bool workload_rename(const char *state, const char *name, const char *new_name);

/* Returns the absolute path of a file of the workload, or of its directory if `file` is "". The
 * caller frees it. */
char *workload_path(const char *state, const char *name, const char *file);

/* Notes that the workload ends with its checkpoint, and where that is. `snapshot` is ID@VERSION;
 * NULL: it is not saved. `store` is from store_name(). */
void workload_set_saved(struct workload *workload, const char *snapshot, const char *store);

/* Writes record.json to the directory from workload_claim(). A process that has ended is recorded
 * as -1, because its pid may soon belong to another. "system". */
int workload_save(int directory, const struct workload *workload, struct error *error);

/* Reads the record of a workload, which may have ended. The caller releases it with
 * workload_done(). "workload-missing" (-ENOENT), "snapshot-id", "system". */
int workload_load(const char *state, const char *name, struct workload *ret_workload,
                  struct error *error);

/* Whether the workload ended with its checkpoint, and the snapshot was not deleted since. True if
 * the store can't be read, or is not mounted. */
bool workload_is_saved(const struct workload *workload);

/* Whether the workload is running: whether its supervisor has the lock. */
bool workload_alive(const char *state, const char *name);

/* Like workload_load(), but fails with "workload-ended" if the workload is not running. */
int workload_load_living(const char *state, const char *name, struct workload *ret_workload,
                         struct error *error);

/* Checks that the first process of a running workload has not ended. In the pid namespace of the
 * machine, others may remain, such as a daemon. "command-ended". */
int workload_check_root(const struct workload *workload, struct error *error);

/* Finds the running workload whose first process or command is `pid`. Returns false if there is no
 * such workload. */
bool workload_of_process(const char *state, pid_t pid, struct workload *ret_workload);

/* Finds the running workload whose own pid namespace contains `pid`. */
bool workload_around_process(const char *state, pid_t pid, struct workload *ret_workload);

/* Reads the exit status of a workload that has ended; 128 + N for signal N.
 * "workload-unknown-end". */
int workload_exit_status(const char *state, const char *name, int *ret_status, struct error *error);

/* Returns when it has ended, in seconds since 1970, or 0. */
int64_t workload_end_date(const char *state, const char *name);

/* Records that a user ends the workload, and reads that. */
void workload_set_stopped(const char *state, const char *name);
bool workload_was_stopped(const char *state, const char *name);

/* Removes the directory of a workload that is not running, including its log. The caller has its
 * lock, or no other process knows it yet. */
void workload_forget(const char *state, const char *name);

/* The same, without a lock. "workload-exists" (-EEXIST): a workload with this name is running. */
int workload_remove(const char *state, const char *name, struct error *error);

/* Returns the name of the workload that has ended with its checkpoint and is saved in this
 * snapshot, or NULL. The caller frees it. */
char *workload_find_saved(const char *state, const struct workload_origin *origin);

/* Lists the names of all workloads, running or not, in alphabetical order. The array ends with
 * NULL; the caller frees it and the strings. "not-root", "system". */
int workload_names(const char *state, char ***ret_names, struct error *error);
