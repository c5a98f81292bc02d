/* SPDX-License-Identifier: Apache-2.0 */
/* Mounts that are used by descriptor, and need not be attached to a path (fsopen(2),
 * open_tree(2)). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Attributes (linux/mount.h) of a mount to which other users may write. Below it the kernel follows
 * no symbolic links, opens no devices, runs no programs and ignores set-user-ID bits. Requires
 * Linux 5.14. */
#define MOUNT_RESTRICTED \
    (MOUNT_ATTR_NOSYMFOLLOW | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC)

/*
 * Adds attributes (MOUNT_ATTR_...) to a mount, like mount_setattr(2). `users` is a user namespace
 * to map the ids of files to, so that files of root belong to the root of that namespace; -1: no
 * mapping. `flags` is AT_RECURSIVE to include the mounts below, or 0. Returns 0 or a negative
 * errno.
 */
int mount_add_attributes(int mount, uint64_t attributes, int users, unsigned flags);

/* Creates a tmpfs that is not attached to any path. Returns a descriptor of the mount or a negative
 * errno. `size` and `mode` are options of tmpfs(5). */
int mount_make_tmpfs(const char *source, const char *size, const char *mode, unsigned attributes);

/* The same with an SELinux context for all its files. `label` NULL: as the policy says. */
int mount_make_labeled_tmpfs(const char *source, const char *size, const char *mode,
                             const char *label, unsigned attributes);

/* Takes the next option from a list such as `rw,context="a:b:c:s0:c1,c2",size=4k`, which it
 * modifies. Commas in quotes belong to the value, the quotes don't. `ret_value` is NULL for an
 * option without one. Returns false at the end. */
bool mount_option_next(char **cursor, char **ret_name, char **ret_value);

/* Returns the value of an option in such a list, or NULL. The caller frees it. */
char *mount_option_find(const char *options, const char *wanted);

/* Creates a new file system of a type such as "proc" or "devpts" that is not attached to any path.
 * `options` are those of an existing one ("rw,gid=5,mode=620"), or NULL; unknown ones are ignored.
 * Returns a descriptor of the mount or a negative errno. */
int mount_make_like(const char *type, const char *options, uint64_t attributes);

/*
 * Replaces the descriptor of a directory by one of the same directory on a mount with
 * MOUNT_RESTRICTED. For directories to which other users may write, and in which a program such as
 * CRIU opens files by name. `users` is as above. On failure returns a negative errno and leaves the
 * descriptor unchanged. Requires root.
 */
int directory_restrict(int *directory, int users);
