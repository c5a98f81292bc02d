/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The containers of this machine, behind one structure for all runtimes. One back end uses CRI, the
 * interface between a kubelet and a container runtime (containerd, CRI-O). The other one reads the
 * state files of OCI runtimes (runc, crun) and of containerd, for containers that CRI doesn't know
 * (Docker, podman, ctr).
 *
 * The functions that find a container only return one with a live process. They check that the
 * process belongs to the container, and identify it by pid and start time. Their errors, besides
 * those of base/http/grpc.h for CRI:
 *   "runtime-missing"        there is no container runtime                     -ENOENT
 *   "container-missing"      there is no such container                        -ENOENT
 *   "container-ambiguous"    several containers match; the message lists them  -EEXIST
 *   "container-not-running"  the container has no process now                  -ESRCH
 *   "container-process"      the process belongs to something else             -ESRCH
 *   "container-record"       the data of the runtime is invalid                -EBADMSG
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

enum container_state {
    CONTAINER_CREATED, /* its program has not started yet */
    CONTAINER_RUNNING,
    CONTAINER_PAUSED, /* its control group is frozen */
    CONTAINER_EXITED,
    CONTAINER_UNKNOWN,
};

/* One container. Strings have no control characters. What a back end doesn't know is NULL or 0. */
struct container {
    char *id;
    char *name;  /* within its pod */
    char *image; /* as written in the pod or command */
    /* "sha256:…": digest in the registry of the image, or of its configuration if it has no
     * registry */
    char *image_digest;
    char *image_id; /* of Docker or podman, which can't be compared with a digest */
    char *pod_name, *pod_namespace, *pod_uid;
    char *sandbox_id;
    char *runtime; /* "containerd 2.1.6", "runc" */
    char *bundle;  /* directory with config.json */
    enum container_state state;
    pid_t pid; /* pid of the first process in our namespace; 0: none, or from runtime_list() */
    uint64_t start_time;  /* start time of that process in clock ticks since boot */
    json_t *labels;       /* object of strings */
    json_t *annotations;  /* object of strings */
    json_t *spec;         /* OCI runtime spec, not checked */
    char **pod_addresses; /* terminated by NULL; empty if the pod uses the network of the machine */
    bool removed_at_end;  /* its engine removes it when it ends (`--rm`) */
    bool restarted_at_end; /* its engine starts it again when it ends (`--restart`) */
};

#define CONTAINER_INIT ((struct container){.state = CONTAINER_UNKNOWN})

struct container_list {
    struct container *containers;
    size_t count;
};

#define CONTAINER_LIST_INIT ((struct container_list){0})

void container_done(struct container *container);

/* Returns a new JSON object for the manifest of a snapshot: names, image, pod. It has neither the
 * environment nor the spec, which may contain secrets. */
json_t *container_facts(const struct container *container);
void container_list_done(struct container_list *list);

/* Returns "created", "running" and so on. */
const char *container_state_name(enum container_state state);

/* Finds a container. With an `endpoint`, only that runtime is asked, by CRI. Otherwise this reads
 * the state files of OCI runtimes (first those below `state_directory` unless it is NULL), and then
 * asks the usual CRI sockets. `text` is as for runtime_find(), but state files only have ids, no
 * names. */
int container_find(const char *endpoint, const char *state_directory, const char *text,
                   struct container *ret, struct error *error);

/* Like container_find(), with state files only. `state_directory` is searched before the usual
 * ones: a state directory of runc or crun (--root), or of containerd (its setting "state"). `text`
 * is an id or its unique beginning. */
int container_find_by_state(const char *text, const char *state_directory, struct container *ret,
                            struct error *error);

/* Time limit for each call to a runtime. */
#define RUNTIME_TIMEOUT_MSEC 10000

struct runtime;

/* Connects to a runtime by CRI. `endpoint` is "unix:///path" or a path. NULL means the environment
 * variable CONTAINER_RUNTIME_ENDPOINT or, if that is unset, the first of the usual sockets that
 * answers. The caller frees the result with runtime_free(). */
int runtime_open(const char *endpoint, unsigned timeout_msec, struct runtime **ret,
                 struct error *error);

void runtime_free(struct runtime *runtime);

/* Returns "containerd 2.1.6", for example, and the path of the socket. Both belong to the
 * runtime. */
const char *runtime_version(const struct runtime *runtime);
const char *runtime_socket(const struct runtime *runtime);

/* Lists all containers, without what takes a request for each one: process, spec and addresses. */
int runtime_list(struct runtime *runtime, struct container_list *ret, struct error *error);

/* Finds a container with all its data. `text` is a full id, or "NAMESPACE/POD/NAME", or a NAME that
 * only one running container has, or the unique beginning of an id. */
int runtime_find(struct runtime *runtime, const char *text, struct container *ret,
                 struct error *error);
