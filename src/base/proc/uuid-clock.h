/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file in which libuuid keeps its clock for time-based UUIDs. All programs of a machine keep it
 * open, and lock, read and rewrite it for each UUID. So a copy needs the machine's file as it is
 * now, and has nothing in its memory that depends on earlier contents.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/text.h"

/* What a snapshot has in place of the contents. With the time 0, libuuid draws a new clock
 * sequence. Copies remember the hardware address of their source, so with its sequence those on
 * different machines could make equal UUIDs. */
#define UUID_CLOCK_UNSET "clock: 0000 tv: 0000000000000000 00000000 adj: 00000000"

/* The folder is /var/lib/libuuid, or the same below the prefix of conda. */
static inline bool file_is_uuid_clock(const char *path)
{
    return text_ends_with(path, "/lib/libuuid/clock.txt");
}
