/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Temporary directories that do not outlive the process that owns them: versions that are being
 * written or removed, next to the published ones, and local copies for remote stores.
 *
 * Their names are .staging-VERSION-HOST-PID-START-COUNT and .trash-VERSION-HOST-PID-START-COUNT.
 * The owner has a lock (flock(2)) on the directory while it is alive. On file systems without locks
 * the name identifies the owner. Whenever a process creates such a directory, it removes those
 * whose owner has died.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum scratch_kind { SCRATCH_STAGING, SCRATCH_TRASH };

struct scratch_name {
    enum scratch_kind kind;
    uint64_t version;
    uint64_t host; /* identifies the machine, its current boot and the pid namespace */
    pid_t pid;
    uint64_t start_time; /* clock ticks since boot (proc_pid_stat(5), field 22) */
    uint64_t count;      /* distinguishes the directories of an owner */
};

/* Returns a new name for a directory of this process. */
struct scratch_name scratch_name_new(enum scratch_kind kind, uint64_t version);

/* Converts a name to a string, which the caller frees. */
char *scratch_name_format(const struct scratch_name *name);

/* Parses a string that scratch_name_format() created. Returns 0 or -EINVAL. */
int scratch_name_parse(const char *text, struct scratch_name *ret_name);

enum scratch_owner {
    SCRATCH_LIVES,
    SCRATCH_DEAD,
    SCRATCH_UNKNOWN, /* on another host, whose locks may be invisible here */
    SCRATCH_READ,    /* a deleted version that other hosts may still read, for the same reason */
};

/* Locks a file with flock(2). Returns false if another process has the lock, or if the file system
 * does not support locks. */
bool snapshot_lock(int fd, int operation);

/* Whether all machines that use the file system see a lock on a directory. Other file systems, such
 * as NFS, Lustre, BeeGFS and those in user space, may lock directories on this machine only. A lock
 * succeeds there even if the owner on another machine is alive. */
bool scratch_locks_reach_all(int fd);

/* Creates a directory, and opens it with the lock of its owner. Returns a descriptor or a negative
 * errno. The lock is shared, so that readers can lock the directory after it was published.
 * -ENOENT: another process removed the directory before it was locked. */
int scratch_make(int parent, const char *text);

/* Finds out whether the owner of a directory in `versions` is alive. If it is dead, `*ret_lock` is
 * a lock that keeps other processes from removing the directory, or -1. The caller closes it after
 * removing the directory. */
enum scratch_owner scratch_claim(int versions, const char *text, const struct scratch_name *name,
                                 int *ret_lock);

/* Removes the directories in `versions` whose owner is dead. Ignores errors. */
void scratch_clean(int versions);
