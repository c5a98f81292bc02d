/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Undoes rootfs_apply(). Before it, this records the objects of the target that the archive can
 * change. Their contents are not copied: an open file stays readable after its name is gone. So a
 * record costs a few system calls for each object, and writes nothing to the target.
 */
#pragma once

#include "host/files/rootfs.h"

struct rootfs_undo;

/* Records what rootfs_apply() with the same arguments would replace, remove or create. It uses
 * nearly all descriptors that the process may have, if it needs them. `target_root` and the ids of
 * `options` are borrowed; its bulk data is not used. Errors: those of rootfs_apply(). */
int rootfs_undo_prepare(int archive_fd, int target_root, const struct rootfs_apply_options *options,
                        struct rootfs_undo **ret, struct error *error);

/* Makes each recorded object what it was, however far rootfs_apply() has come: type, contents,
 * owner, mode, attributes and modification time. A file that is made again is no longer a hard
 * link to files that were not touched. The function continues after a failure, and returns the
 * first one. Errors: those of rootfs_apply(). */
int rootfs_undo_run(struct rootfs_undo *undo, struct error *error);

void rootfs_undo_free(struct rootfs_undo *undo);
