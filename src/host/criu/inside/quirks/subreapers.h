/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Child subreapers: processes that adopt the orphans among their descendants
 * (PR_SET_CHILD_SUBREAPER).
 *
 * CRIU's restorer sets the flag last, when the helper processes that it has put between a daemon
 * and its parent have ended. By then the kernel has given the daemon to process 1, outside of the
 * tree. So here the flag is set as soon as the process exists.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

/* Name of a file among the images: process ids (uint32_t) of the subreapers. */
#define SUBREAPERS_FILE "subreapers"

/* Reads that file. Call it before CRIU works. `images`: the directory of the images. */
void subreapers_begin(int images);
