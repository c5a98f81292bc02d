/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An undo log of what CRIU has changed in the processes that it saves.
 *
 * CRIU makes one thread after the other run code of its own, and keeps their original registers in
 * its memory. When CRIU is killed, that memory is lost, and the thread with it. So the originals
 * are also in memory that CRIU shares with a guard process (host/criu/guard.c), which traces CRIU
 * and repairs what is in the log when CRIU ends.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum {
    UNDO_LOG_PATCHES = 16,
    UNDO_LOG_REGISTERS = 1024,
    UNDO_LOG_STATE = 16384,
    UNDO_LOG_MAPPINGS = 8,
    UNDO_LOG_DESCRIPTORS = 8,
    UNDO_LOG_STOPPED = 4096,
    UNDO_LOG_TABLE = 64,
};

/* What the log says about the signal action of SIGTRAP (host/criu/inside/guard/breakpoints.h). Both
 * actions have the kernel's format, and are in the memory of the process. */
struct trap_actions {
    uint64_t replacement[4], original[4];
};

struct undo_log {
    uint32_t criu;    /* futex: thread id of CRIU; 0: it has not begun; -1: it never will */
    uint32_t guarded; /* futex: enum undo_log_guarded */
    uint32_t watched; /* futex: 1 once the second guard watches the first one */

    int32_t thread;                    /* the changed thread; 0: none */
    uint64_t blocked;                  /* its signal mask */
    uint64_t sequence_field, sequence; /* its restartable sequence (rseq(2)); 0: none */
    uint64_t registers_length, state_length;
    uint8_t registers[UNDO_LOG_REGISTERS]; /* general registers */
    uint8_t state[UNDO_LOG_STATE];         /* all other registers */

    int32_t patch_thread; /* the thread in whose memory these words of code were replaced */
    uint32_t patch_count;
    struct {
        uint64_t address, original;
    } patches[UNDO_LOG_PATCHES];

    /* CRIU works in one process at a time. */
    int32_t process;    /* its main thread; 0: none */
    int32_t daemon;     /* it executes CRIU's commands, and returns by itself; 0: it does not */
    int32_t commands;   /* descriptor of CRIU for these commands; -1: none */
    uint64_t companion; /* address of a word that is not 0 while a thread of CRIU runs in the
                         * process, which ends by itself; 0: there is no such thread */
    uint64_t replaced;  /* where CRIU replaces code */
    uint64_t entry;     /* a syscall instruction in CRIU's code in the process; 0: none */
    uint64_t room;      /* address of 128 unused bytes in CRIU's memory in the process */
    uint64_t actions;   /* address of struct trap_actions; 0: the action is the original */
    uint64_t call;      /* number of a system call that the changed thread makes; 0: none */
    uint32_t mapping_count, descriptor_count;
    struct {
        uint64_t address, length;
    } mappings[UNDO_LOG_MAPPINGS];
    int32_t descriptors[UNDO_LOG_DESCRIPTORS];

    /* From the guard, for the second one: the thread whose process it has stopped, or 0, and its
     * descriptor for CRIU's commands, or -1. */
    int32_t halted, kept_commands;

    uint32_t connections;       /* that CRIU has taken out of the kernel's hands to read them */
    char table[UNDO_LOG_TABLE]; /* it blocks connections (base/proc/firewall.h); "": none does */
    uint32_t source_ends;       /* from the capture: the processes will not continue */

    uint32_t stopped_count;
    int32_t stopped[UNDO_LOG_STOPPED]; /* threads that a signal had stopped before CRIU came */
};

enum undo_log_guarded {
    GUARD_AWAITED,
    GUARD_TRACES,  /* CRIU, which is alive or waits for the guard at its end */
    GUARD_FAILED,  /* CRIU works without one */
    GUARD_REPAIRS, /* CRIU is gone */
    GUARD_DONE,
};

/* The register set with all but the general registers (elf.h). */
#define UNDO_LOG_STATE_SET NT_X86_XSTATE

/* Maps the log in CRIU, and waits until the guard traces CRIU. `fd`: the shared memory. The calling
 * thread has to be the one that traces. */
void undo_log_begin(int fd);

/* The log of this CRIU; NULL: there is no guard. */
struct undo_log *undo_log_get(void);

/* The functions below write to this log from now on. For a guard: if it is killed during a repair,
 * the next one continues. */
void undo_log_take_over(struct undo_log *log);

/* Saves the state of a stopped thread before it is changed, and removes it when the thread has it
 * again. */
void undo_log_add_thread(pid_t thread);
void undo_log_remove_thread(pid_t thread);

/* Called before and after a changed thread makes a system call. The log then has the mappings and
 * descriptors that it has made for CRIU. */
void undo_log_begin_call(uint64_t number);
void undo_log_end_call(uint64_t first, uint64_t second, int64_t result);

/* The same for a call that was cut off. Called by the guard. */
void undo_log_add_result(struct undo_log *log, uint64_t first, uint64_t second, int64_t result);

void undo_log_set_companion(uint64_t address); /* as in struct undo_log */

/* CRIU takes a connection of the processes out of the kernel's hands (1), or has returned it
 * (-1). */
void undo_log_add_connections(int change);

/* Which table of nftables blocks the connections of the processes; "": none. */
void undo_log_set_table(const char *name);

/* The main thread begins to execute CRIU's commands. `entry`: as in struct undo_log. */
void undo_log_begin_daemon(pid_t thread, uint64_t entry);
void undo_log_set_commands(int fd); /* CRIU's descriptor for them */

/* The same for CRIU's own changes: called before and after each of its ptrace requests. */
void undo_log_before_request(long request, pid_t thread, const void *address);
void undo_log_after_request(long request, pid_t thread, const void *address, const void *data);
