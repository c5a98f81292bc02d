/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The supervisor is a small process beside each workload that is never part of a snapshot. A
 * workload with its own process ids has the supervisor as process 1 of its pid namespace. The
 * supervisor also prepares the other namespaces: CRIU restores processes into them, and never
 * restores namespaces itself. For a workload among the machine's processes, the supervisor is the
 * reaper of orphans. It holds the lock of the workload's name, relays a terminal to the log, and
 * records how the workload ended, which is also its own exit status.
 *
 * Until it is released, the supervisor ends with the process that started it, and kills every
 * process of the workload. So a failed start or restore leaves no process behind.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "host/records/workloads.h"

enum stdio_kind {
    STDIO_LOG,     /* input from /dev/null, output appended to the log */
    STDIO_PTY,     /* a terminal of its own, whose output is written to the log */
    STDIO_INHERIT, /* the standard descriptors of the caller */
};

/* The standard descriptors for the processes of the workload, made in the supervisor after its
 * namespaces. */
struct supervisor_stdio {
    enum stdio_kind kind;
    int log;      /* open for appending, in the workload's mount namespace */
    int terminal; /* STDIO_PTY: the workload's side of the terminal; else -1 */
    /* Standard output and standard error: those of the owner, or else a pipe that is relayed to the
     * log. -1: not requested. */
    int output, errors;
};

/* A process that stands in for the workload: the workload has its output and its ignored signals,
 * and is killed when it ends. Only WORKLOAD_OWN_PIDS. */
struct supervisor_owner {
    int process;          /* pidfd */
    int output, errors;   /* copies of its standard descriptors */
    struct outputs files; /* of these */
};

/* The first processes of a workload, with pids as in its own pid namespace; -1: not known yet. */
struct supervisor_begun {
    pid_t root; /* root of the process tree; the workload ends with it */
    pid_t main; /* the user's command */
    /* A process that cleans up when the process that controls it is gone (CRIU); 0: none. The
     * supervisor then waits for it before it ends. */
    pid_t helper;
    int helper_socket; /* with a helper: gets its status of waitpid(2), as an int */
};

/* Runs in the supervisor and starts the first process of the workload, or CRIU to restore it. */
typedef int supervisor_begin_function(const struct supervisor_stdio *stdio, void *context,
                                      struct supervisor_begun *ret_begun, struct error *error);

struct private_view;

struct supervisor_plan {
    enum workload_mode mode;
    bool private_shm;   /* own /dev/shm (only WORKLOAD_OWN_PIDS) */
    bool temporary_shm; /* without it: the machine's is watched for own files, like /tmp */
    const int *shm;     /* its mount, from supervisor_make_shm(); NULL: an empty one */
    bool own_ipc;       /* own System V IPC and POSIX message queues (only WORKLOAD_OWN_PIDS) */
    bool own_network;   /* a network namespace with only a loopback device */
    bool identity;      /* files for the identity of a copy (only WORKLOAD_OWN_PIDS) */
    enum stdio_kind stdio;
    unsigned terminal;    /* STDIO_PTY: minimum for the number of the terminal */
    bool needs_pipe;      /* create a pipe whose contents go to the log, for `begin` */
    const char *log_path; /* absolute */
    int directory;        /* open directory with the state of the workload */
    int lock;             /* open lock file; the lock is held while the supervisor lives */
    int root_process;     /* open program stasis-root; -1: not needed */
    int gpu_library;      /* open library libstasis-gpumem.so; -1: not needed */
    /* Only WORKLOAD_OWN_PIDS: paths that the workload owns from its start, as in OWN_FILES_MEMBER
     * (own-files.h), and one more directory to watch for new ones. Both may be NULL. */
    const json_t *own_files;
    const char *tmpdir;
    const int *claims; /* on these paths (path-claims.h); NULL: none yet */
    /* The socket of its recorder (host/reads/recorder.h), which the supervisor keeps; or NULL. */
    const int *recorder;
    struct private_view *view; /* its mount namespace (private-view.h); NULL: a new one */
    const struct supervisor_owner *owner; /* or NULL */
    supervisor_begin_function *begin;
    void *context;
};

struct supervisor {
    pid_t pid;
    int socket;
    int process; /* pidfd */
    bool released;
};

#define SUPERVISOR_INIT ((struct supervisor){.pid = -1, .socket = -1, .process = -1})

/* A tmpfs in the workload's mount namespace, with the files that the supervisor provides. */
#define SUPERVISOR_DIRECTORY "/run/stasis"
#define SUPERVISOR_ROOT_PROCESS SUPERVISOR_DIRECTORY "/root"
#define SUPERVISOR_GPU_LIBRARY SUPERVISOR_DIRECTORY "/libstasis-gpumem.so"
#define SUPERVISOR_LOG SUPERVISOR_DIRECTORY "/log"
/* File in that directory: the mounts at the start of the workload, in the format of
 * /proc/<pid>/mountinfo. */
#define SUPERVISOR_MOUNTS "mounts"

/* The umask of a process that starts a supervisor. With the umask of its own caller, the modes of
 * the files above would differ from one restore to the next, and could shut out the workload. */
#define SUPERVISOR_UMASK 022

/* Creates a tmpfs of the size of the machine's /dev/shm, without attaching it. Returns a descriptor
 * of the mount, or "namespace-setup". */
int supervisor_make_shm(struct error *error);

/* Opens SUPERVISOR_DIRECTORY as a process sees it. Links can't lead out of its root directory.
 * `process`: its open directory in /proc. Returns a descriptor or a negative errno. */
int supervisor_directory_open(int process);

/* Mount source of the workload's own /dev/shm. */
#define SUPERVISOR_SHM "stasis-shm"

/* Starts a supervisor and waits until `begin` has succeeded in it. `ret_begun` is the result of
 * `begin`. The caller frees `ret_supervisor` with supervisor_done(). Errors: "not-root",
 * "namespace-setup", "workload-died" and those of `begin`. */
int supervisor_start(const struct supervisor_plan *plan, struct supervisor *ret_supervisor,
                     struct supervisor_begun *ret_begun, struct error *error);

/* Releases the supervisor: from now on it doesn't depend on this process. The workload ends with
 * the process `root` (pid as in the workload's pid namespace). Error: "workload-died". */
int supervisor_release(struct supervisor *supervisor, pid_t root, struct error *error);

struct winsize;

/* Sets the size of the workload's terminal, if it has one. */
int supervisor_resize(struct supervisor *supervisor, const struct winsize *size);

/* Sends input to the workload's terminal. */
int supervisor_input(struct supervisor *supervisor, const void *data, size_t length);

/* Closes the descriptors. A supervisor that was not released then ends with its workload, and this
 * function waits for it. */
void supervisor_done(struct supervisor *supervisor);
