/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one classifier: from what a start has done with a path, it decides what a restore expects
 * there (docs/reference/read-files.md). It knows no names but those of host/state/exemptions.h. The
 * recorder knows the first facts, and uses it to hash only what will count. The checkpoint adds the
 * others, and has the last word.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

/* The recorder sends those up to FACT_IN_COMPILE_CACHE as a number, so their values must stay. */
enum path_fact {
    FACT_READ = 1 << 0,       /* it has read what was there before it */
    FACT_OWN = 1 << 1,        /* it has created, changed or removed it */
    FACT_READ_BACK = 1 << 2,  /* and has read it afterwards */
    FACT_APPENDED = 1 << 3,   /* its first change was to append */
    FACT_GROWN = 1 << 4,      /* it has appended to it, and read it back, and it has contents */
    FACT_MISSED = 1 << 5,     /* it has looked for it, and not found it */
    FACT_WOULD_FIND = 1 << 6, /* it has listed its folder, or used it without emptying it */
    FACT_ENSURED = 1 << 7,    /* it is temporary and empty, and the start would have created it */
    FACT_PREPARED = 1 << 8,   /* it has made sure of this folder, and has used no file in it */
    FACT_FILE = 1 << 9,
    FACT_EXCLUSIVE = 1 << 14, /* it has created it by a call that fails if the name is taken */
    FACT_PRIVATE = 1 << 15,   /* as by mkstemp(3) or mkdtemp(3), or below such a folder */

    /* From the arguments and variables. */
    FACT_NAMED = 1 << 11,
    FACT_IN_CACHE = 1 << 12,
    FACT_IN_COMPILE_CACHE = 1 << 13,

    /* From the checkpoint. */
    FACT_OPEN = 1 << 16,
    FACT_OPEN_FOR_WRITING = 1 << 17,
    FACT_DATABASE = 1 << 18,       /* an open one that needs its inode */
    FACT_ELSEWHERE = 1 << 19,      /* the record of a model compares it */
    FACT_MAPPED = 1 << 20,         /* as a library is, which the list of open files compares */
    FACT_ALLOWED = 1 << 21,        /* to differ, by the user */
    FACT_OF_ENGINE = 1 << 22,      /* the program keeps no state in files */
    FACT_TEMPORARY = 1 << 23,      /* it is in a temporary folder */
    FACT_IN_SNAPSHOT = 1 << 24,    /* as one of the workload's own temporary files */
    FACT_ABOVE_OPTIONAL = 1 << 25, /* an own file below it may be missing */
    FACT_NEW_FOR_COPY = 1 << 26,   /* it is on a volume that each pod gets anew */
};

enum path_demand {
    DEMAND_NOTHING,
    DEMAND_AS_FOUND,
    DEMAND_AS_LEFT,
    DEMAND_SAME_LOG,
    DEMAND_NOT_TAKEN, /* any contents, but no other program may have created it */
    DEMAND_LIBRARIES,
    DEMAND_NEVER, /* the next start will not be like this one */
};

struct path_rule {
    enum path_demand demand;
    bool may_be_missing;
    /* Why it does not count or may be missing, or NULL; and the program for which that is so. */
    const char *reason, *program;
};

/* `path` has no links before its last part. `facts`: enum path_fact. */
struct path_rule path_rule_choose(const char *path, unsigned facts);

/* Returns a new entry for READ_FILES_NAME from one of the recorder, or NULL if a restore expects
 * nothing. That of a log in use needs the member "log". */
json_t *path_rule_apply(json_t *entry, const char *path, unsigned facts, struct path_rule rule);

/* Whether the workload can do without the file, because it would fetch or compute it again. */
bool path_is_cached(const char *path, unsigned facts);
