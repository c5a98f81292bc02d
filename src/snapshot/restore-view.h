/* SPDX-License-Identifier: Apache-2.0 */
/* A private view of a snapshot's files for a restore, which other users of the store can't change.
 * Used by snapshot.c; others call snapshot_create_view(). */
#pragma once

#include "basic/error.h"

struct manifest;

/* Creates a view of the files in `stored`, the snapshot's directory in the store. Returns a
 * descriptor of its root directory, which is in no mount namespace. Omits files whose type or size
 * does not match the manifest. Requires CAP_SYS_ADMIN. "image-view", "copy-read", "copy-write". */
int restore_view_create(int stored, const struct manifest *manifest, struct error *error);
