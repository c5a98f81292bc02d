/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Unread data in pseudo-terminals whose two ends belong to the saved processes. CRIU (up to 4.2)
 * reads them, and later writes them to the other end as if they were new. So they are echoed and
 * translated a second time, and a line that is still being typed is missing. A source that was to
 * end does not get them back at all if the checkpoint fails afterwards.
 *
 * Here the data return to the source as soon as they are read, with the processing of termios(3)
 * turned off. A restore writes them in the same way. Data that might not fit again are not touched
 * (base/proc/terminal-queue.h), and the capture reports them.
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

/* Makes a read(2) of CRIU if it concerns such data. Returns false if the call has to be made as it
 * is. `ret`: what read(2) returns. */
bool terminals_replace_read(int fd, void *buffer, size_t size, ssize_t *ret);

/* The same for write(2). */
bool terminals_replace_write(int fd, const void *data, size_t size, ssize_t *ret);
