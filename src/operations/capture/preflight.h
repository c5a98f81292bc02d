/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds every known reason why a snapshot could fail, and changes nothing: it only reads /proc and
 * socket tables. Each finding has a code of the catalogue, which explains the cause and the cure,
 * and a message with details. A refusal is something that CRIU or the NVIDIA driver really can't
 * save or restore; tests/root/preflight.py tries the refusals against CRIU alone.
 *
 * To be saved, a process needs room within its limits for 4 more descriptors, 16 more mappings and
 * about 2 MiB of address space. Guard pages, ping sockets and a local connection whose other end is
 * closed are accepted. A source that continues may write to and lock the files of which each copy
 * gets its own: those in its private /dev/shm, its temporary files, and those in a container's root
 * file system, tmpfs or emptyDir.
 *
 * Landlock, keyrings, the dispatch of system calls, protected memory, connections and devices in
 * unread messages, the order of unix sockets, a divided session, most socket options and the probes
 * of running threads can be examined only after the freeze.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/cgroups.h"
#include "base/proc/mounts.h"
#include "base/proc/tree.h"
#include "data/copy/compression.h"
#include "host/criu/session.h"
#include "host/gpu/worker/group.h"
#include "operations/capture/connections.h"
#include "operations/capture/created-files.h"

enum preflight_level {
    PREFLIGHT_NOTE,   /* for information */
    PREFLIGHT_WARN,   /* can be saved, but a restore may lack something */
    PREFLIGHT_REFUSE, /* can't be saved, or can't be restored */
};

struct preflight_request {
    pid_t root;        /* root of the tree, in our pid namespace */
    pid_t main;        /* process that receives the signal to end the workload; 0: the root */
    pid_t supervisor;  /* reads the output of a restored workload; 0: none */
    bool lasting_only; /* only what the tree can't change itself, as its hooks might */
    bool leave_running;
    unsigned criu_version; /* as in host/criu/find.h; 0: unknown */
    enum tcp_policy tcp;
    bool skip_in_flight;     /* connections that the tree has not accepted yet are dropped */
    uint16_t hub_port;       /* host/engine/hub-port.h; 0: the tree runs no engine */
    json_t *hub_connections; /* gains the inodes of idle connections to it, and of ended ones */
    uint64_t ghost_limit; /* maximum size of a deleted file in bytes; 0: CRIU's default of 1 MiB */
    enum compression compression;
    bool rehearsal;   /* a rehearsal needs the memory of the tree a second time */
    bool private_shm; /* the tree has its own /dev/shm, which is saved with the snapshot */
    /* the tree is a container, and CRIU works with the changes of src/host/criu/inside */
    bool contained;
    const struct mount_table *container_mounts; /* from its view; NULL: not a container */
    const struct error *container_files; /* if it has a code: why changed files can't be saved */
    bool container_removed;   /* its engine removes it when it ends, with unnamed volumes */
    bool container_restarted; /* its engine starts it again when it ends */
    const char *service;      /* systemd starts the tree again under this name; NULL: it does not */
    const struct connections *connections; /* of the tree; NULL: unknown */
    const struct created_files *created;   /* by the tree; NULL: unknown */
    /* Whether a file comes with the snapshot or its supervisor, as one of a private /dev/shm or of
     * a container's root file system does. NULL: none does. */
    bool (*is_saved)(const char *path, const void *context);
    const void *context;
    unsigned entered;  /* namespaces of the root that CRIU enters: 1 << enum namespace_kind */
    const char *store; /* directory of the store, whose free space is checked; NULL: no check */
    bool streams;      /* bulk data does not go there, but to an object store */
    /* To estimate the size of the snapshot, in bytes: memory on all GPUs, and files of the
     * container that are saved. */
    uint64_t device_memory, container_file_bytes;
    /* Before hooks made the tree free some. Zeros: there were no hooks. */
    struct memory_left awake_free_memory;
    bool device_memory_staged; /* device memory is copied to host memory first */
    bool device_memory_stored; /* the driver writes it to files, which no stream can replace */

    const struct cuda_group *cuda; /* all processes with CUDA state; NULL: none */
    const char *driver_version;    /* of this machine, such as "580.65.06"; NULL or "": unknown */
    bool mig;                      /* a GPU of the tree is divided (MIG) */
    bool mps;                      /* the tree is a client of an MPS server */
};

struct preflight_finding {
    const char *code; /* code of the catalogue; static */
    enum preflight_level level;
    pid_t pid;     /* 0: concerns the whole tree or the machine */
    char *command; /* command of that process; NULL if `pid` is 0; owned */
    char *name;    /* for messages instead, in a container; or NULL; owned */
    char *what;    /* which descriptor, path or process; owned */
    char *details; /* a likely cause or a hint; or NULL; owned */
    /* 1, or the number of findings that this one stands for: they differ only in the descriptor or
     * the process, and this is the first of them */
    size_t count;
};

struct preflight_report {
    struct preflight_finding *findings; /* refusals first, then warnings, then notes */
    size_t count;
    size_t omitted;        /* number of further findings with codes that already have many */
    uint64_t spare_memory; /* bytes that are free beyond what a checkpoint needs */
};

#define PREFLIGHT_REPORT_INIT ((struct preflight_report){0})

/*
 * Checks the tree. Returns 0 even if the report contains refusals. The caller frees the report with
 * preflight_report_done(). Fails if the root process can't be examined. May start a child process
 * to read a network namespace. Errors: "process-gone", "process-unreadable", "tree-too-large".
 */
int preflight_run(const struct preflight_request *request, struct preflight_report *ret,
                  struct error *error);

void preflight_report_done(struct preflight_report *report);

/* Returns the finding as text: "process 12 (server): descriptor 3 is … (details), and 2 more like
 * it". The caller frees it. */
char *preflight_finding_text(const struct preflight_finding *finding);

/* Whether no finding before this one has its code and level. */
bool preflight_is_first_of_kind(const struct preflight_report *report, size_t index);

/* Returns "note", "warn" or "refuse". */
const char *preflight_level_name(enum preflight_level level);

/* Returns the number of findings of this level. */
size_t preflight_report_count(const struct preflight_report *report, enum preflight_level level);

/* If the report contains refusals, sets `error` to the code of the first one, with a message that
 * lists all, and returns a negative errno. Returns 0 otherwise. */
int preflight_report_error(const struct preflight_report *report, struct error *error);
