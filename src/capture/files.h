/* SPDX-License-Identifier: Apache-2.0 */
/* What a restore needs from the file system: names of sockets, and files that may be missing by
 * then. Private to src/capture. */
#pragma once

#include "capture/steps.h"

/* Saves them while the tree is frozen, after CRIU's dump and remap_save_names(). See
 * capture/socket-names.h and state/kept-files.h. */
int capture_save_files(struct capture *capture, struct error *error);

/* The function `open` of struct large_files. `context` is the capture. */
int capture_open_bulk(void *context, struct bulk_writer **ret_bulk, struct error *error);
