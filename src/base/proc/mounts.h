/* SPDX-License-Identifier: Apache-2.0 */
/* The mounts in the mount namespace of a process: /proc/PID/mountinfo (proc_pid_mountinfo(5)). */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

struct mount {
    int id, parent;
    dev_t device;
    char *root;  /* the directory of the file system that is mounted */
    char *point; /* mount point, relative to the root directory of the process */
    char *options;
    int shared, master, propagate_from; /* peer groups (mount_namespaces(7)); 0: none */
    bool unbindable;
    bool empty_dir; /* an emptyDir volume of Kubernetes; each new pod gets an empty one */
    char *type;
    char *source;
    char *super_options;
};

struct mount_table {
    struct mount *mounts; /* in the kernel's order */
    size_t count;
    char *text; /* memory of all strings */
};

/* The maximum size of a "mountinfo" file, in bytes. */
#define MOUNT_TEXT_MAXIMUM ((size_t)64 << 20)

#define MOUNT_TABLE_INIT ((struct mount_table){0})

/* Both read the table, which the caller releases with mount_table_done(). `directory` is a
 * descriptor of /proc/PID. "process-gone", "process-unreadable". */
int mount_table_read(pid_t pid, struct mount_table *ret, struct error *error);
int mount_table_read_at(int directory, struct mount_table *ret, struct error *error);
void mount_table_done(struct mount_table *table);

/* Returns the mount with this id, or NULL. */
const struct mount *mount_table_find(const struct mount_table *table, int id);

/* Returns the mount on which a file lies, or NULL. `path` is absolute, without "." and "..". If
 * several mounts are stacked on the same mount point, the last one counts. */
const struct mount *mount_table_find_path(const struct mount_table *table, const char *path);

/* The parser, for tests. On success it takes ownership of `text`, which has to come from malloc(3).
 * Returns 0, -EINVAL or -ENOMEM. */
int mount_table_parse(char *text, struct mount_table *ret);

/* Whether the mount is a pseudo file system, which shows state of the kernel instead of stored
 * files: proc, sysfs, cgroup2 and others. */
bool mount_is_pseudo(const struct mount *mount);

/* Marks the emptyDir volumes with `medium: Memory`. The parser only recognises those on disk: these
 * are file systems of their own, and where the kubelet has mounted them is only visible in
 * `outside`, the table of a process that sees its mounts. */
void mount_table_find_empty_dirs(struct mount_table *table, const struct mount_table *outside);

/* Converts mount options ("ro,nosuid,relatime") to the MOUNT_ATTR_... of mount_setattr(2) that
 * restrict access: read-only, nosuid, nodev and noexec. */
uint64_t mount_attributes(const char *options);
