/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Corrects the process tree for daemons that a subreaper has adopted: the leader of their session
 * has ended, and an ancestor takes orphans (PR_SET_CHILD_SUBREAPER).
 *
 * A process gets its session when it is forked. CRIU 4.2 can restore an adopted process only below
 * the root of the tree. For others a helper process is added to the images, one that has already
 * ended. CRIU creates the helper, which starts or joins the session and forks the daemon. When the
 * helper ends, the daemon goes to its parent. For that the parent is a subreaper from the
 * beginning. Just before it runs, it reaps the helper and gives up that role
 * (host/criu/inside/core/calls.h).
 */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

/* Changes the images in `directory` where necessary. Without `change` it only checks whether that
 * is possible. "session-divided": two processes have adopted members of one ended session.
 * "criu-images", "disk-full", "out-of-memory", "system". */
int criu_images_fix_sessions(int directory, bool change, struct error *error);
