/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AMX, the tile registers of newer x86 processors. CRIU (up to 4.2) does not know them.
 *
 * - A process has to ask the kernel for the use of tile data (arch_prctl(2), ARCH_REQ_XCOMP_PERM).
 *   A restored process has not asked, and gets SIGILL at its first tile instruction. The permission
 *   belongs to the process and the children that it forks later, and it raises the minimum size of
 *   alternative signal stacks. So each process gets back the permission that it had, and no other
 *   process gets one.
 * - The contents of the tiles are not in CRIU's images. Even a source that runs on would lose those
 *   of its main threads, because CRIU returns to them through a signal frame without tile data.
 *
 * So permission and contents are read when CRIU reads the registers of a stopped thread. They are
 * written to a file among the images, and given back just before CRIU lets the thread go. Where the
 * processor has no AMX or no process has asked for it, nothing is done and no file is written.
 * Kernel documentation: Documentation/arch/x86/xstate.rst.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Name of a file among the images: a row of struct amx_record. */
#ifdef AMX_STAND_IN /* a test build, see amx.c */
#define AMX_FILE "amx-stand-in"
#else
#define AMX_FILE "amx-state"
#endif

enum {
    AMX_PERMITTED = 1 << 0,       /* ARCH_REQ_XCOMP_PERM */
    AMX_GUEST_PERMITTED = 1 << 1, /* ARCH_REQ_XCOMP_GUEST_PERM */
    AMX_CONFIGURATION_SIZE = 64,
    AMX_DATA_SIZE = 8192,
};

struct amx_record {
    uint32_t process, thread; /* ids in their own pid namespace */
    uint32_t permissions;     /* of the process; only in the record of its main thread */
    /* 1: configuration, 2: data; without its bit a component is in its initial state. */
    uint32_t components;
    uint8_t configuration[AMX_CONFIGURATION_SIZE];
    uint8_t data[AMX_DATA_SIZE];
};

/* Call it before CRIU works, while /proc is that of CRIU's pid namespace. `images`: the directory
 * of the images. */
void amx_begin(int images);

/* Gives a restored thread its permission and tiles back. The thread has to be stopped. Returns 0 or
 * a negative errno; after a failure the thread must not run. */
int amx_finish(pid_t thread);

/* Called before and after each ptrace request of CRIU. A negative errno means that the request has
 * to fail. */
int amx_before_request(long request, pid_t thread);
int amx_after_request(long request, pid_t thread, const void *address, void *data);
