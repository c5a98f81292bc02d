/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a start needs of the temporary folders, which it shares with all other programs. nvcc lists
 * such a folder only to remove its own files, so the names in it count only if the start has found
 * something by that listing. And a reboot removes folders there that the start would create again.
 *
 * So if it has used a.conf there, all *.conf count, but the first file of a kind is not noticed.
 */
#pragma once

#include "host/reads/lookups.h"
#include "host/reads/names.h"

/* The keys of both objects are real paths. */
struct temporary_uses {
    /* For a temporary folder of whose names some count: the members "modules" and "endings" of its
     * entry (docs/internals/snapshot-format.md). */
    json_t *filters;
    /* The folders below a temporary one that the start would have created if they were missing. */
    json_t *folders;
};

/* `directory`: the working directory of the start. */
struct temporary_uses temporary_uses_find(const struct lookups *lookups,
                                          const struct read_names *names, const char *directory);
void temporary_uses_done(struct temporary_uses *uses);

/* Returns a new array with the `folders`, each from json_build_name(). */
json_t *temporary_uses_list_folders(const struct temporary_uses *uses);
