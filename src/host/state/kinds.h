/* SPDX-License-Identifier: Apache-2.0 */
/* The kinds of state that CRIU omits and that a member of the manifest describes. Each is defined
 * in its own file, and has a row in kinds.c. */
#pragma once

#include <jansson.h>

#include "base/basic/reporter.h"
#include "base/proc/credentials.h"
#include "base/proc/tree.h"

/* The frozen processes after CRIU's dump, and what the capture has found out about them. */
struct state_source {
    const struct process_tree *tree;
    const struct file_identities_request *files; /* file-identity.h */
    const struct socket_reading *sockets;        /* socket-options.h */
    json_t *names;                               /* operations/capture/socket-names.h */
};

/* The files of a target, before anything is changed. */
struct state_files {
    const struct file_digests_options *reading; /* file-digests.h; has "/" of the processes */
    struct snapshot *snapshot;
    bool any_files, append_output; /* as in the request of the restore */
    bool checks_models;            /* the restore checks all bytes of the snapshot's model files */
    json_t *aliases; /* gains the alias for each path that needs one (compiled-kernels.h) */
    struct reporter *reporter;
};

/* The restored processes, before they run. */
struct state_target {
    pid_t inside;                      /* a process in their namespaces; 0: they are in ours */
    const struct credentials *creator; /* whose rights apply; NULL: ours */
};

/* `check` and `restore` are optional. Their `list` is untrusted, and NULL if it was empty. */
struct state_kind {
    const char *name;                                   /* of the member */
    json_t *(*save)(const struct state_source *source); /* returns a new list, or NULL */
    int (*check)(const json_t *list, const struct state_files *files, struct error *error);
    int (*restore)(const json_t *list, const struct state_target *target, struct error *error);
};

/* These call all kinds in the order of the table, until one fails. The first one returns a new
 * object with the lists that are not empty. */
json_t *state_save(const struct state_source *source);
int state_check(const json_t *manifest, const struct state_files *files, struct error *error);
int state_restore(const json_t *manifest, const struct state_target *target, struct error *error);

extern const struct state_kind state_opened_files, state_written_files, state_attributes,
    state_socket_options, state_socket_names;
