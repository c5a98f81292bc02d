/* SPDX-License-Identifier: Apache-2.0 */
/* System calls that restored processes make just before they run. They complete what CRIU restores
 * in the wrong process or not at all (host/criu/images/shared-files.h,
 * host/criu/images/sessions.h). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Name of a file among the images: a row of struct call_record, in the order of the calls. */
#define CALLS_FILE "deferred-calls"

enum { CALL_DATA = 16, CALL_NO_DATA = -1 };

struct call_record {
    uint32_t process; /* id in its own pid namespace */
    int32_t number;
    int64_t arguments[4];
    int32_t data_at;   /* index of the argument that is the address of `data`, or CALL_NO_DATA */
    uint32_t may_fail; /* 1: the process continues after an error */
    uint8_t data[CALL_DATA];
};

struct tracee;

/* Reads the file. Call it before CRIU works. `images`: the directory of the images. */
void calls_begin(int images);

/* Whether the file has system calls of a process. */
bool calls_wait_for(uint32_t process);

/* Makes the system calls of a process in its main thread, which is stopped. Returns 0 or the
 * negative errno of the first that fails without `may_fail`. */
int calls_make(struct tracee *tracee, uint32_t process);
