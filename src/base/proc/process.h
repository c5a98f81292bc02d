/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One process, as /proc shows it (proc(5)). Ids are those of the caller's pid namespace, except for
 * those with "inner" in their name, which are from the process's own pid namespace. Pid and
 * start_time together identify a process, because the kernel reuses pids.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* The maximum depth of nested pid namespaces (MAX_PID_NS_LEVEL of the kernel), plus the initial
 * one. */
#define PROCESS_PID_LEVELS 33

struct process {
    pid_t pid, ppid, pgid, sid; /* pgid, sid: 0 when outside the caller's pid namespace */
    pid_t tracer;               /* of the main thread; 0: not traced */
    pid_t inner_pid;
    pid_t inner_pgid, inner_sid;
    unsigned pid_depth; /* number of entries in level_pids; 1: same pid namespace as the caller */
    pid_t level_pids[PROCESS_PID_LEVELS]; /* "NSpid": [0] is pid, [pid_depth - 1] is inner_pid */
    uint64_t start_time;                  /* clock ticks since boot */
    uint64_t ticks; /* of processor time, with the children that it has waited for */
    char state;     /* R S D T t Z X I P */
    bool kernel_thread;
    bool forked; /* it has not executed a program since its fork(2) */
    unsigned threads;
    unsigned terminal; /* encoded device number of the controlling terminal (tty_nr); 0: none */
    uid_t uid;         /* effective */
    gid_t gid;
    uint64_t capabilities; /* effective */
    uint64_t pending; /* pending signals of it and its main thread; the lowest bit is signal 1 */
    uint64_t handled; /* the same for those that it catches or ignores */
    int seccomp;      /* SECCOMP_MODE_...: 0 none, 1 strict, 2 filter */
    uint64_t rss_bytes, rss_anonymous_bytes, rss_shared_bytes, swap_bytes, hugetlb_bytes;
    char comm[64];

    /* The arguments, joined by blanks, with secrets hidden. "[comm]" if the process has no
     * arguments. Owned. */
    char *command;
};

#define PROCESS_INIT ((struct process){0})

/* Opens /proc/PID. The descriptor refers to this process for good: once the process has ended,
 * reads through it fail with ESRCH, even if the kernel has reused the pid. The caller closes it.
 * "process-gone" (-ESRCH), "process-unreadable". */
int process_open(pid_t pid, int *ret_fd, struct error *error);

/* Read a process, which the caller releases with process_done(). `directory` is from
 * process_open(). "process-gone" (-ESRCH), "process-unreadable". */
int process_read(pid_t pid, struct process *ret, struct error *error);
int process_read_at(int directory, struct process *ret, struct error *error);

void process_done(struct process *process);

/* Returns `comm` for a message that may become an event of a pod. Such a message must not have
 * `command`, because Secrets are expanded into arguments. The caller frees it. */
char *process_name(const struct process *process);

/* Whether both describe the same process, possibly read at different times. */
bool process_same(const struct process *a, const struct process *b);

/* Whether the process still exists and is not a zombie. */
bool process_alive(const struct process *process);

/* The same for a process that is known only by its id and start time. */
bool process_alive_since(pid_t pid, uint64_t start);

/* Returns the start time of a running process, or 0 if it does not exist or is a zombie. */
uint64_t process_start_time(pid_t pid);

/* Converts a start time to nanoseconds since 1970. */
int64_t process_start_date(uint64_t start_time);

enum { ENVIRONMENT_MAXIMUM = 8 << 20 }; /* of a process, in bytes */

/* Finds a variable in the contents of /proc/PID/environ, which end with a zero byte. Returns its
 * value there, or NULL. */
const char *process_find_variable(const char *environment, size_t length, const char *name);

/* Lists the thread ids of a process in ascending order. The caller frees the array. */
int process_threads(int directory, pid_t **ret_threads, size_t *ret_count, struct error *error);

/* Lists all processes of the caller's pid namespace in ascending order. The caller frees the
 * array. */
int process_list(pid_t **ret_pids, size_t *ret_count, struct error *error);

/* Reports that `what` ("the status") of a process can't be read: "process-gone" if `number` is
 * ESRCH or ENOENT, else "process-unreadable". `pid` is 0 if unknown. Returns the negative errno. */
int process_error(struct error *error, int number, pid_t pid, const char *what);

/* The parsers, for tests. They modify `text` and return 0 or -EINVAL. */
int process_parse_stat(char *text, struct process *process);
int process_parse_status(char *text, struct process *process);
void process_parse_command(char *data, size_t length, struct process *process);
