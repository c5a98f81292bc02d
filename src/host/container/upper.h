/* SPDX-License-Identifier: Apache-2.0 */
/* The upper layer of a container's root file system, which has its changed files. */
#pragma once

#include "base/basic/error.h"
#include "host/container/view.h"
#include "host/files/overlay.h"

/* Opens that layer, and describes its overlay. `first` is the first process of the container. The
 * caller frees the overlay with overlay_done(). Errors: "rootfs-not-overlay", "rootfs-upper". */
int container_open_upper(const struct container_view *view, pid_t first,
                         struct overlay *ret_overlay, int *ret_fd, struct error *error);
