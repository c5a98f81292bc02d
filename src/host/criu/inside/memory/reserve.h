/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Address space that a process has reserved and that holds no pages.
 *
 * CRIU first maps all private memory of a process in one piece, beside the addresses where it
 * belongs. So it can't restore a process that has more than about a third of the address space. But
 * sanitizers, runtimes with garbage collection and databases reserve that much, and use little of
 * it. So unused reservations are taken out of the images (host/criu/images/reserve.h) and written
 * to a file beside them. The process reserves them itself, just before CRIU lets it go.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Name of a file among the images: a row of struct reserve_record. */
#define RESERVE_FILE "reserved-memory"

struct reserve_record {
    uint32_t process;           /* id in its own pid namespace */
    uint32_t protection, flags; /* of mmap(2) */
    uint32_t unused;
    uint64_t advice; /* a bit for each advice of madvise(2) */
    uint64_t start, end;
};

struct tracee;

/* Reads the file. Call it before CRIU works. `images`: the directory of the images. */
void reserve_begin(int images);

/* Whether the file has reservations of a process. */
bool reserve_has(uint32_t process);

/* Reserves the memory by system calls of the process's main thread, which is stopped. Call it
 * before anything else is mapped in the process. Returns 0 or a negative errno. */
int reserve_put(struct tracee *tracee, uint32_t process);
