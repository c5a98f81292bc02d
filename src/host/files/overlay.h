/* SPDX-License-Identifier: Apache-2.0 */
/* The overlay that a container runtime mounts as the root file system of a container, from the
 * layers of its image. See Documentation/filesystems/overlayfs.rst of the kernel. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"
#include "base/proc/mounts.h"

struct overlay {
    dev_t device;
    int mount;            /* id in /proc/<pid>/mountinfo */
    char *upper;          /* path of the upper layer in the mount namespace where it was mounted */
    char *upper_plain;    /* the same path, with backslashes taken literally */
    bool user_attributes; /* userxattr: it marks files with user.overlay.*, not trusted.overlay.* */
    bool indexed;         /* index: all names of a file of a lower layer change together */
};

#define OVERLAY_INIT ((struct overlay){0})

/* Finds the overlay that is mounted at "/" in the mount table of a process. The caller frees it
 * with overlay_done(). Error: "rootfs-not-overlay" if another file system is mounted there, or an
 * overlay without an upper layer, which can't change. */
int overlay_find(const struct mount_table *table, struct overlay *ret, struct error *error);
void overlay_done(struct overlay *overlay);

/* Makes a relative path of the upper layer absolute, if `table` has the runtime's own mount of the
 * overlay. CRI-O, podman and Docker pass relative paths for an image with many layers, because the
 * options have to fit into one page: ID/diff for an overlay that is mounted on HOME/ID/merged. */
void overlay_resolve_upper(struct overlay *overlay, const struct mount_table *table);

/*
 * Opens the upper layer. `prefix` is the root directory of the mount namespace in which the path is
 * valid; symbolic links stay inside it. `merged` is the container's "/". The function checks that
 * the directory really is the upper layer of `merged`: the path may lead elsewhere by now. Error:
 * "rootfs-upper".
 */
int overlay_open_upper(const struct overlay *overlay, int prefix, int merged, int *ret_fd,
                       struct error *error);
