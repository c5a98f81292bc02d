/* SPDX-License-Identifier: Apache-2.0 */
/* What /proc says about a thread that CRIU has stopped. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct thread_ids {
    uint32_t process, thread; /* ids in the innermost pid namespace */
    bool main;                /* it is the main thread of its process */
};

/* Reads the ids of a thread. `proc`: a descriptor of the /proc in which it is `thread`. Returns 0
 * or a negative errno. */
int thread_ids_read(int proc, pid_t thread, struct thread_ids *ret);

enum { THREAD_RIGHTS_SIZE = 1024 };

/* Copies the part of /proc/<pid>/status that says what the thread may do: capabilities, the number
 * of seccomp filters and more. The text serves to compare threads. Returns 0 or a negative
 * errno. */
int thread_rights_read(int proc, pid_t thread, char ret[THREAD_RIGHTS_SIZE]);

/* Bytes of memory that the process of a thread has locked; 0 also when that can't be read. */
uint64_t thread_locked_memory(int proc, pid_t thread);
