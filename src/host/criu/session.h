/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A session with one CRIU process.
 *
 * The caller sends a request. criu_session_reach() then lets CRIU work until it reaches one of the
 * stops below, where it stays until the next call. So the steps of a caller are in its own code, in
 * their order, and there are no callbacks. Wire format: proto/criu-rpc.proto over SOCK_SEQPACKET
 * (https://criu.org/RPC).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"

enum tcp_policy {
    TCP_KEEP,   /* established connections are saved and restored */
    TCP_CLOSE,  /* they are closed in the restored process */
    TCP_REFUSE, /* a capture fails if there are any */
};

enum network_lock {
    NETWORK_LOCK_NONE, /* both ends of every connection are in the frozen tree */
    NETWORK_LOCK_NFT,  /* packets are blocked while the tree is frozen */
};

/* Points at which CRIU stops and waits, in their order. */
enum criu_stop {
    CRIU_STOP_FROZEN,     /* dump: all processes are stopped, nothing is saved yet */
    CRIU_STOP_POST_DUMP,  /* dump: everything is saved, the processes are still stopped */
    CRIU_STOP_PREPARED,   /* restore: CRIU has read its images, and not created a process yet */
    CRIU_STOP_NAMESPACES, /* restore: the first process and its namespaces exist */
    /* Restore: all processes exist and are stopped; they still have the credentials, labels and
     * seccomp filters of CRIU. */
    CRIU_STOP_RESTORED,
    /* Restore: they have their own credentials, labels and filters, and have not run yet. From here
     * on CRIU continues even after a request to undo. */
    CRIU_STOP_READY,
    CRIU_STOP_DONE, /* CRIU has answered the request, and does not wait */
};

struct criu_dump {
    pid_t pid; /* root of the tree, in CRIU's pid namespace */
    bool leave_running;
    bool shell_job; /* the session or terminal of the root belongs to a process outside the tree */
    enum tcp_policy tcp;
    enum network_lock network_lock;
    bool skip_in_flight;         /* omit TCP connections that are not accepted yet */
    uint64_t ghost_limit;        /* largest deleted file that is saved, in bytes */
    unsigned timeout_seconds;    /* for freezing the tree */
    const char *const *external; /* NULL-terminated, or NULL */
    int log_level;
};

struct criu_restore {
    int images; /* the directory that CRIU was started with; borrowed */
    bool shell_job;
    enum tcp_policy tcp;
    /* "tty[rdev:dev]", "pipe:[inode]": the files for which the descriptors of criu_launch.inherited
     * are used, in the same order */
    const char *const *inherited;
    size_t inherited_count;
    int log_level;
};

struct criu_session_options {
    /* Child that ends when CRIU ends; reaped with the session. 0: another process reaps it. */
    pid_t process;
    int work_directory; /* the directory with CRIU's log, which explains failures; borrowed */
    /* For each wait; 0: no limit. With a limit, a signal ends the wait with "interrupted". */
    unsigned timeout_seconds;
    /* Descriptor that hangs up when the process that supervises CRIU, and with it the restore, has
     * ended; borrowed. -1: none. */
    int watch;
};

struct criu_session;

/* Waits until CRIU, which was started with the other end of `receiver` (host/criu/launch.h), is
 * ready. On failure, "criu-start", the caller still has to reap `options->process`. */
int criu_session_open(int receiver, const struct criu_session_options *options,
                      struct criu_session **ret_session, struct error *error);

/* Has a function called five times a second while the session waits for CRIU. NULL removes it. */
void criu_session_on_wait(struct criu_session *session, void (*function)(void *context),
                          void *context);

struct criu_launch;
struct criu_location;

/* Starts a CRIU and opens a session with it, without a time limit. */
int criu_session_start(const struct criu_launch *launch, const struct criu_location *location,
                       struct criu_session **ret_session, struct error *error);

/* Send a request and return at once. "criu-died", "criu-images". Until a dump has saved everything,
 * a signal or a time limit (base/basic/interrupt.h) makes CRIU undo what it did. The next wait then
 * ends with that error. */
int criu_session_dump(struct criu_session *session, const struct criu_dump *dump,
                      struct error *error);
int criu_session_restore(struct criu_session *session, const struct criu_restore *restore,
                         struct error *error);

/*
 * Lets CRIU continue from where it waits until it reaches this stop, and passes those before it.
 * `ret_pid` (may be NULL): the process that CRIU names there (0: none), in CRIU's pid namespace; at
 * CRIU_STOP_DONE of a restore, the root process. After a failure CRIU's log gives the code and the
 * cause: "criu-failed", "criu-died", "criu-timeout", "criu-protocol" (also when CRIU reaches a
 * later stop first), or the code of a known cause (host/criu/log.h). "criu-hook": a hook that was
 * due has not fired (host/criu/inside/core/hooks.h).
 */
int criu_session_reach(struct criu_session *session, enum criu_stop stop, pid_t *ret_pid,
                       struct error *error);

/* Changes the time limit for each wait (struct criu_session_options). */
void criu_session_set_timeout(struct criu_session *session, unsigned seconds);

/* Kills CRIU. Only for one that works on no process of a user. */
void criu_session_kill(struct criu_session *session);

/* Returns CRIU's process id in this pid namespace; 0: it has ended. */
pid_t criu_session_pid(const struct criu_session *session);

/* Checks that CRIU and its parent still run. If CRIU was killed, the kernel has let the processes
 * run, while the caller believes that they are frozen. "criu-died". */
int criu_session_check_alive(const struct criu_session *session, struct error *error);

/* Asks for the version of CRIU: major * 10000 + minor * 100 + patch. */
int criu_session_version(struct criu_session *session, unsigned *ret_version, struct error *error);

/* Ends the session. A CRIU that waits at a stop undoes what it did first. Reaps `process`. NULL is
 * allowed. */
void criu_session_free(struct criu_session *session);

/* Returns the table of nftables by which CRIU blocks the connections of the processes, or NULL. It
 * stays if the processes end with their checkpoint (base/proc/firewall.h). */
const char *criu_session_firewall(const struct criu_session *session);

/* To be called before the processes are ended: their connections stay blocked, even if CRIU is
 * killed now. */
void criu_session_end_source(struct criu_session *session);

DEFINE_CLEANUP(free_criu_session, struct criu_session *, criu_session_free)

#define CRIU_DUMP_LOG "dump.log"
#define CRIU_RESTORE_LOG "restore.log"
