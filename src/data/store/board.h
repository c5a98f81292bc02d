/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The boards of a store: short texts that processes on several machines show to each other. An
 * entry is replaced in one step, and only by one process at a time, so no locks are needed. Other
 * users of the store may have written it, so its text is not trusted.
 */
#pragma once

#include <stddef.h>

struct store;

enum { BOARD_TEXT_MAXIMUM = 4 << 20 };

enum board_kind {
    BOARD_GROUP,    /* of a session of a group; quick to write, and may be lost in a crash */
    BOARD_SNAPSHOT, /* of an id that has versions; durable */
};

struct board {
    struct store *store;
    enum board_kind kind;
    const char *name; /* this and the names of entries are valid file names */
};

/* Creates or replaces an entry, or removes it if `text` is NULL. Returns 0 or a negative errno. */
int board_put(const struct board *board, const char *name, const char *text);

/* Reads several entries at once. The caller frees the texts. NULL: the entry is missing, or can't
 * be read. The caller gives the names, because listing a directory can miss a file that is being
 * replaced. */
void board_list(const struct board *board, const char *const *names, size_t count,
                char **ret_texts);
