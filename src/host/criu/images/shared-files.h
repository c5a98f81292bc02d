/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Corrects images of files that several processes have open. CRIU restores each of them in the
 * process with the lowest id, which passes it on. Usually that is the parent. But process ids start
 * again from low ones when they run out, and then the lowest process may have only a part of what
 * belongs together:
 *
 * - Of two connected unix sockets, the one of the lowest process has to be restored first. CRIU 4.2
 *   goes by their order in files.img, from the end, and fails otherwise.
 * - CRIU fills an epoll instance by the descriptor numbers of that process, where they may be
 *   closed or mean other files. Such entries are removed from the image. The process that had the
 *   instance open when it was saved adds them later by system calls
 * (host/criu/inside/core/calls.h).
 */
#pragma once

#include "base/basic/error.h"

/* Changes files.img in `directory` where necessary.
 * "criu-images", "disk-full", "out-of-memory", "system". */
int criu_images_fix_shared_files(int directory, struct error *error);
