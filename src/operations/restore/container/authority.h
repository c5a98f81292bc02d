/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rights of a restore's target, and the rule that follows from them: a restored process gets no
 * right that the target's first process lacks and could not have given to a child. The rule is
 * applied to the images that CRIU reads and to what the kernel reports. The manifest doesn't count,
 * because it is untrusted.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"
#include "base/proc/filters.h"
#include "host/criu/images/credentials.h"
#include "host/files/rootfs.h"

struct supervisor_owner;

struct authority {
    /* credentials of the target's first process, with ids as inside the target */
    struct credentials credentials;
    struct filter_list filters;
    /* These are borrowed. */
    struct rootfs_ids ids;
    int root;    /* its "/" */
    int process; /* its directory in /proc; -1: it does not exist (tree-user.c) */
    const struct supervisor_owner *owner; /* whose output such a target gets; or NULL */
    /* The working directory of a target that may have it without the right to open it; or NULL. */
    const char *directory;
    bool makes_devices; /* it may create device nodes */
};

#define AUTHORITY_INIT ((struct authority){.filters = FILTER_LIST_INIT, .root = -1, .process = -1})

void authority_done(struct authority *authority);

/* Checks users, groups, capabilities and no_new_privs of a thread, with ids as inside the target.
 * `program` has the capabilities that its program file gives, one bit for each. `who` starts the
 * message: "Process 7". Error: "target-privileges". */
int authority_check(const struct authority *authority, const struct credentials *thread,
                    uint64_t program, const char *who, struct error *error);

/* Checks that a thread has the target's security label. CRIU gives it to all restored processes,
 * because their old label may belong to another container. Error: "target-privileges". */
int authority_check_label(const struct authority *authority, const struct credentials *thread,
                          const char *who, struct error *error);

/* Checks `all` threads of the images by authority_check(), and their seccomp filters. Error:
 * "target-privileges". */
int authority_check_threads(const struct authority *authority, int images,
                            const struct criu_threads *all, struct error *error);

/* Checks the kinds of files and sockets that CRIU would open or create for these threads. Errors:
 * "target-privileges", "criu-images". */
int authority_check_files(const struct authority *authority, int images,
                          const struct criu_threads *all, struct error *error);

/* Checks that the target's user could open all files that the images name (file-rights.c). `user`
 * has the ids of our user namespace. Error: "target-privileges". */
int authority_check_paths(const struct authority *authority, const struct credentials *user,
                          int images, struct error *error);

/* Describes the credentials that CRIU takes on before it opens files for these threads
 * (host/criu/inside/confine/rights.h). With `directory`, CRIU can read all files, so the checks
 * before and after it have to do. The caller frees the text. */
char *authority_describe(const struct authority *authority, const struct criu_threads *all,
                         bool has_own_ipc);

/* Checks the threads of a restored process and its open files, as the kernel reports them. It is
 * complete and has not run yet. `process` is its open /proc/<pid>. Error: "target-privileges". */
int authority_check_process(const struct authority *authority, int process, pid_t pid,
                            struct error *error);

/* The part for open files and devices (check-restored.c). */
int authority_check_open_files(const struct authority *authority, int process, pid_t pid,
                               struct error *error);

/* Return the capabilities that the program of a process gives to the target's user who starts
 * it (program-capabilities.c). The first one uses the images, before anything is changed. The
 * second one uses the restored process. */
uint64_t authority_program_capabilities(const struct authority *authority, int images, pid_t pid);
uint64_t authority_live_program_capabilities(const struct authority *authority, int process);
