/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a YAML configuration file into a struct. A table defines the keys. Unknown and repeated
 * keys are errors, so that typing mistakes are found. */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"

enum setting_form {
    SETTING_FLAG,    /* bool */
    SETTING_SECONDS, /* unsigned; 0 can mean no limit */
    SETTING_AGE,     /* unsigned: seconds, at least 1. The file has a unit: s, m, h or d */
    SETTING_COUNT,   /* unsigned, at least 1 */
    SETTING_PERCENT, /* unsigned, from 0 to 100 */
    SETTING_BYTES,   /* uint64_t */
    SETTING_PATH,    /* char *: absolute */
    SETTING_TEXT,    /* char *; NULL for "" */
    SETTING_LIST,    /* char **, NULL-terminated */
    SETTING_WORD,    /* one of two `choices`; bool: whether it is the second */
    SETTING_ENUM,    /* one of any number of `choices`; an enum with its index */
    SETTING_OTHER,   /* accepted and ignored */
};

/* Several paths may set the same member. */
struct setting_key {
    const char *path; /* "storage.pvc.name" */
    enum setting_form form;
    size_t at;                  /* offset in the struct */
    const char *const *choices; /* ends with NULL */
};

struct setting_table {
    const char *code; /* code of the errors */
    const struct setting_key *keys;
    size_t count;
    const char *(*canonical)(
        const char *path); /* maps older paths to those in the table; may be NULL */
};

/* Reads the file into `settings`, and frees the texts that it replaces. `ret_tree` (may be NULL):
 * the whole file as a new reference, or NULL if it is empty. After an error, some members may have
 * been changed. */
int settings_file_read(const char *path, const struct setting_table *table, void *settings,
                       json_t **ret_tree, struct error *error);

/* Sets the error "PATH: WHAT" and returns -EINVAL. */
int setting_refuse(const struct setting_table *table, const char *path, const char *what,
                   struct error *error);

/* Accepts true, false, yes, no, y, n, on and off, as YAML 1.1 does, in any case. Returns 0 or
 * -EINVAL. */
int setting_parse_flag(const char *text, bool *ret_flag);

void setting_list_free(char **list);
