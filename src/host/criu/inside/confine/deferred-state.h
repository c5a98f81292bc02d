/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State that a restored thread gets last, when it has its own credentials and seccomp filters.
 *
 * CRIU's restorer runs inside each process, with CRIU's rights, while the memory of the process is
 * already in place. That memory must not influence the restorer. Two parts of it could: the
 * kernel's code in the process ([vdso]), which CRIU reads to replace it by that of this kernel, and
 * the area of restartable sequences (rseq(2)), by which the kernel changes where a thread
 * continues. So both are taken out of the images (host/criu/images/deferred-state.h) and written to
 * a file beside them. Here the threads get them by system calls of their own, just before CRIU lets
 * them go.
 */
#pragma once

#include <stdint.h>
#include <sys/types.h>

/* Name of a file among the images: a row of struct deferred_state. */
#define DEFERRED_STATE_FILE "deferred-state"

struct deferred_state {
    uint32_t process, thread; /* ids in their own pid namespace */

    /* The area that the thread has registered with rseq(2); 0: none. `sequence`: address of the
     * sequence that it was in the middle of. */
    uint64_t area;
    uint32_t area_size, signature;
    uint64_t sequence;

    /* Only for a main thread: addresses of the kernel's data ([vvar]) in the process and of the
     * code ([vdso]) that follows; 0: there is no such code. */
    uint64_t data, code, end;
};

/* Call it before CRIU works, while /proc is that of CRIU's pid namespace. `images`: the directory
 * of the images. */
void deferred_state_begin(int images);

/* Completes a restored thread, which has to be stopped. Returns 0 or a negative errno; after a
 * failure the thread must not run. */
int deferred_state_restore(pid_t thread);
