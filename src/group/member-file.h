/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file in which a member of a group shows its state: STORE/.groups/NAME/RANK, a JSON object.
 * Only the member replaces it, so no locks are needed. Each access opens the directories again,
 * because NFS then asks its server for changes (close-to-open consistency, nfs(5)).
 */
#pragma once

#include <jansson.h>

struct group_directory {
    const char *store;
    char *name;
};

/* Returns 0 or a negative errno. */
int member_file_write(const struct group_directory *directory, unsigned rank, const json_t *state);

/* Returns a new reference; NULL if the file is missing or invalid. Its contents are not trusted. */
json_t *member_file_read(const struct group_directory *directory, unsigned rank);

/* Removes the file if it has this "token", and the directories if they are empty then. */
void member_file_remove(const struct group_directory *directory, unsigned rank,
                        const json_t *token);
