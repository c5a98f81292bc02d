/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits that a program has put on itself, and that CRIU (up to 4.2) neither saves nor mentions.
 * Without them a restored program could do more than the saved one.
 *
 * - Saved in a file among the images, and set again just before CRIU lets a restored thread go:
 *   memory that is writable and executable is denied (PR_SET_MDWE), the processor does not
 *   speculate (PR_SET_SPECULATION_CTRL), the clock and the features of the processor are hidden
 *   (PR_SET_TSC, ARCH_SET_CPUID), and the reaction to broken memory (PR_MCE_KILL).
 * - Saved in the same way: the NUMA policy (set_mempolicy(2)), and whether memory is merged with
 *   equal memory (PR_SET_MEMORY_MERGE) or locked as soon as it is mapped (MCL_FUTURE).
 * - Not saved, and so the dump fails: Landlock domains (landlock(7)), which no system call reads;
 *   keys in the keyring of the process (process-keyring(7)); and threads that handle their own
 *   system calls (PR_SET_SYSCALL_USER_DISPATCH), because CRIU makes some in them.
 *
 * The kernel tells and changes these limits only for the calling thread. So a stopped thread makes
 * the system calls itself. The test for a Landlock domain puts the caller into one, so a companion
 * makes it (companion.h).
 *
 * Last seen to be needed with CRIU 4.2.1.
 */
#pragma once

#include <stdint.h>
#include <sys/types.h>

/* Name of a file among the images: a row of struct confinement_record. */
#define CONFINEMENT_FILE "confinement-state"

enum confinement {
    CONFINEMENT_MEMORY,          /* PR_SET_MDWE */
    CONFINEMENT_STORE_BYPASS,    /* PR_SPEC_STORE_BYPASS */
    CONFINEMENT_INDIRECT_BRANCH, /* PR_SPEC_INDIRECT_BRANCH */
    CONFINEMENT_CACHE_FLUSH,     /* PR_SPEC_L1D_FLUSH */
    CONFINEMENT_BROKEN_MEMORY,   /* PR_MCE_KILL */
    CONFINEMENT_FEATURES,        /* ARCH_SET_CPUID */
    CONFINEMENT_CLOCK,           /* PR_SET_TSC */
    CONFINEMENT_MERGING,         /* PR_SET_MEMORY_MERGE */
    CONFINEMENT_MEMORY_POLICY,   /* set_mempolicy(2); with `nodes` */
    CONFINEMENT_LOCKING,         /* mlockall(2), MCL_FUTURE and MCL_ONFAULT */
    CONFINEMENT_HUGE_PAGES,      /* the flags of PR_SET_THP_DISABLE */
    CONFINEMENTS,
};

enum { CONFINEMENT_NODES = 1024 /* NUMA nodes at most */ };

struct confinement_record {
    uint32_t process, thread; /* ids in their own pid namespace */
    /* Bits of enum confinement: the limits that differ from a new process. */
    uint32_t set;
    uint32_t values[CONFINEMENTS]; /* the argument that sets the limit */
    uint64_t nodes[CONFINEMENT_NODES / 64];
};

_Static_assert(sizeof(struct confinement_record) == 184, "existing snapshots have such records");

/* Call it before CRIU works, while /proc is that of CRIU's pid namespace. `images`: the directory
 * of the images. */
void confinement_begin(int images);

/* Called after each ptrace request of CRIU. A negative errno means that the request has to fail. */
int confinement_after_request(long request, pid_t thread, const void *address);

/* Sets the limits of a restored thread, which has to be stopped. Returns 0 or a negative errno;
 * after a failure the thread must not run. */
int confinement_finish(pid_t thread);
