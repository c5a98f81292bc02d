/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts CRIU as a worker that takes requests from a socket (`criu swrk FD`).
 *
 * CRIU looks up descriptors as /proc/<peer of the socket>/fd/N, so the peer has to be in its own
 * pid namespace. Therefore the process that becomes CRIU creates the socket pair itself, and is its
 * own peer. The descriptors are those that it has inherited. It sends the other end of the socket
 * pair to its caller, with a pidfd of itself and the memory in which its hooks are counted.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/namespaces.h"

/* Numbers of descriptors inside CRIU, which the requests refer to. */
enum {
    CRIU_IMAGES_FD = 10,
    CRIU_WORK_FD = 11,
    CRIU_SOCKET_FD = 12,
    CRIU_PLUGIN_FD = 13,
    CRIU_MOUNT_NAMESPACE_FD = 14,
    CRIU_USER_NAMESPACE_FD = 15,
    CRIU_BULK_FD = 16,
    CRIU_KERNEL_CACHE_FD = 17,
    CRIU_UNDO_LOG_FD = 18,
    CRIU_HOOKS_FD = 19,
    CRIU_FIRST_INHERITED_FD = 20,
};

/* Where CRIU works: in namespaces of a process. */
struct criu_location {
    pid_t pid;      /* 0: in the namespaces of this process */
    unsigned kinds; /* the namespaces to enter: bits of enum namespace_kind */
    /* The mount namespace has no CRIU: it is loaded here, and enters that namespace later
     * (host/criu/inside/core/inside.c). */
    bool foreign;
    /* Optional. CRIU's parent calls it when CRIU has failed or was killed, even if the caller is
     * gone. It gets the directory of the images and `root`, the root directory of the processes. */
    void (*clean_up)(int images, int root);
    int root;
};

struct criu_guard;

struct criu_launch {
    const char *binary;           /* path in the mount namespace where CRIU is loaded */
    const char *inside;           /* path of criu-inside.so, which is preloaded */
    const char *plugin_directory; /* NULL: CRIU runs without plugins */
    const char *cuda_processes; /* a capture: ids of processes with CUDA state, "12,15"; or NULL */
    const char *rights; /* credentials for files (host/criu/inside/confine/rights.h); NULL: root */
    int images_directory;
    int bulk_directory; /* for plain contents (host/criu/inside/core/bulk.h); 0: the one above */
    int work_directory; /* logs and statistics */
    int kernel_cache;  /* cache of kernel features (host/criu/find.h); 0: CRIU finds it by itself */
    int plugin_socket; /* -1: none */
    int mount_namespace; /* entered after CRIU is loaded; 0: none */
    int user_namespace;  /* entered after the mount namespace, as its root; 0: none */
    int load_namespace;  /* the mount namespace in which CRIU is loaded; 0: that of this process */
    int undo_log;        /* memory shared with a guard; set by criu_start() */
    const struct criu_guard *guard; /* prepared; for a capture */
    int lock; /* a locked file that CRIU keeps open until its end; 0 or -1: none */
    const int *inherited;
    size_t inherited_count;
    unsigned personality; /* personality(2) flags that restored processes inherit */
    /* The kernel does not kill it when memory runs out, if that may be set. */
    bool oom_protected;
    bool revocable;  /* a capture, which host/criu/session.c can cancel */
    pid_t least_pid; /* CRIU and its children get process ids above this one; 0: any */
};

/* Returns a name for the program at `path` that changes with it, without a slash; NULL: there is no
 * such file. The caller frees it. */
char *criu_identify(const char *path);

/* Starts CRIU in a child of this process, in the pid namespace that this process has chosen for its
 * children. For callers that are in the right namespaces already. `sender`: one end of an ipc_pair,
 * through which CRIU's socket is sent; the other end is for criu_session_open(). The caller keeps
 * `sender` until it has reaped CRIU, and then sends the status of waitpid(2) there, as an int.
 * "criu-start". */
int criu_start_here(const struct criu_launch *launch, int sender, pid_t *ret_pid,
                    struct error *error);

/* Starts CRIU in the namespaces of another process, with a guard if it saves processes. The caller
 * reaps the returned child with criu_reap(); it ends when CRIU ends. "criu-start". */
int criu_start(const struct criu_launch *launch, const struct criu_location *location, int sender,
               pid_t *ret_pid, struct error *error);

/* Waits until a child of criu_start() or criu_start_here() ends, and returns its wait status. A
 * killed CRIU leaves helper processes of its own behind, which are stopped and keep its socket
 * open. They are killed, too. */
int criu_reap(pid_t pid);

/* A command of somebody who has logged in has that user's audit id. CRIU removes it before it
 * creates processes, which takes CAP_AUDIT_CONTROL. A CRIU with the `rights` of a target lacks
 * that, so its parent calls this first. */
void criu_unset_login_user(void);
