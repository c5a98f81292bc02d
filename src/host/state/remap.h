/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that a process has open under a deleted name while another hard link still exists. CRIU
 * creates a temporary link (link_remap.N) beside the deleted name, and removes it during the first
 * restore. Further restores need the file, too. So this records another name of the file in the
 * same directory. If no other name exists there, it creates a hard link (".stasis-remap-…") that
 * exists as long as the snapshot.
 */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* Prefix of the links that CRIU creates for deleted files. */
#define LINK_REMAP_PREFIX "link_remap."

struct remap_request {
    int images, snapshot; /* open directories: CRIU's images, the whole snapshot */
    const char *prefix;   /* path of the processes' root directory: "" or "/proc/PID/root" */
    const char *skip;     /* names below this path are skipped; NULL: none */
    const char *id, *version;
    const char *firewall; /* table to remove with the snapshot (base/proc/firewall.h), or NULL */
};

/* Finds CRIU's links in the images and a permanent name for each. `ret_list` is for the manifest:
 * [{"path", "kept"}]. The snapshot lists the names that this function creates, also after a failure
 * (data/store/kept-names.h). Errors: "remap", "criu-protocol", "snapshot-write". */
int remap_save_names(const struct remap_request *request, json_t **ret_list, struct error *error);

/* Creates CRIU's links again before it restores the processes. Errors: "remap",
 * "snapshot-manifest". */
int remap_restore_links(const json_t *list, struct error *error);

/* Removes CRIU's links after a restore or a capture, if they can be created again. */
void remap_remove_links(const json_t *list);

/* Removes the names that CRIU gave to deleted files in a restore that was killed: they would make
 * the next one fail. No CRIU may be using these images. */
void remap_remove_ghosts(int images);

/* CRIU creates missing directories above a deleted file while it restores that, and leaves them
 * behind. The first function lists them before the restore, each before the one above it. The
 * second removes those that are empty before the processes run, and frees the list. `root`: open
 * "/" of the processes. */
char **remap_missing_directories(int images, int root);
void remap_remove_directories(char **directories, int root);
