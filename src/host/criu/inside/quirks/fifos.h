/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FIFOs that are open for reading and that no writer has opened since. CRIU (up to 4.2) first opens
 * such a FIFO for reading and writing, so that it does not have to wait for a writer when it opens
 * the FIFO for reading. The kernel takes that descriptor for a writer that has left, and poll(2)
 * reports POLLHUP from then on.
 *
 * So the first descriptor is replaced by one for reading before the second is opened.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <sys/types.h>

/* Name of a file among the images: the paths of these FIFOs, from "/" on, each with a final
 * zero. */
#define FIFOS_FILE "quiet-fifos"

/* Opens a file, like openat(2). */
typedef int fifos_opener(int directory, const char *path, int flags, mode_t mode);

/* Reads that file. Call it before CRIU works. `images`: the directory of the images. */
void fifos_begin(int images);

/* Opens a file of a restored process for CRIU, by calls of `open_file`. Returns a descriptor, or -1
 * with errno. */
int fifos_open(fifos_opener *open_file, int directory, const char *path, int flags, mode_t mode);
