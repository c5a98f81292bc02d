/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Unread data at one end of a pseudo-terminal (pty(7)). The only way to see them is to take them
 * out. That is safe only if all of them can be put back, which these functions find out beforehand.
 * This file is also linked into CRIU (host/criu/inside/quirks/terminals.h).
 */
#pragma once

#include <stdbool.h>

/* The kernel keeps 4095 bytes ready. More wait in buffers whose capacity depends on the size of
 * the writes, so they may not fit again. */
enum { TERMINAL_QUEUE_MAXIMUM = 4094 };

enum terminal_end { TERMINAL_MASTER, TERMINAL_SLAVE, TERMINAL_NONE };

/* Returns TERMINAL_NONE for any other file. */
enum terminal_end terminal_find_end(int fd);

/* Opens the slave of a master for reading and writing, without blocking. -1 on failure. */
int terminal_open_slave(int master);

/* Whether the data that wait at this end can be read and put back. Changes nothing. */
bool terminal_queue_is_movable(int fd, enum terminal_end end);
