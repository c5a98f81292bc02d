/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The id of the snapshots of a command: "auto-PROGRAM-TEMPLATE-CLASS". The class of the machine is
 * that of the label (kube/auto/id.h) plus its numbers of GPUs and processors. A change of what the
 * template digests makes all such commands start cold once after an upgrade.
 */
#pragma once

#include "programs/snapshotctl/auto/request.h"

struct auto_identity {
    char *id;
    /* The id of release 0.6.0, which is the same for any number of processors. NULL: `id` is that.
     */
    char *former_id;
    unsigned processors; /* that the command can use (resources_count_processors()) */
    json_t *parts; /* a digest of each, by a name for people: "the folder", "the variable HOME" */
};

struct auto_identity auto_identity_read(const struct auto_request *request);
void auto_identity_done(struct auto_identity *identity);

/* For a former id whose snapshot has the same number of processors. */
void auto_identity_take_former(struct auto_identity *identity);

/* Whether it has that form. No id of the label does. */
bool is_id_of_command(const char *id);

/* Whether both `parts` have the same program; and also the same arguments. */
bool parts_share_program(const json_t *a, const json_t *b);
bool parts_share_command(const json_t *a, const json_t *b);

/* Returns the names of the parts that differ, as a new array in the order of `a`. */
json_t *parts_compare(json_t *a, json_t *b);
