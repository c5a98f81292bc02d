/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The paths that a start has used, each with what it was then. They are looked at a moment after
 * the start has used them, so the times of a file have to show that it has not changed in between.
 *
 * Two changes escape that: a file that is swapped for an older one just as the start opens it, and,
 * on FUSE, a name that goes or a folder that comes just after the start has listed its folder.
 */
#pragma once

#include <jansson.h>
#include <stdint.h>
#include <sys/stat.h>

#include "base/basic/error.h"
#include "data/model/fingerprint.h"
#include "host/reads/marks.h"

/* The times of files come from a clock that is up to this much behind. */
#define LOOKUP_TICK_NSEC INT64_C(10000000)

enum lookup_use {
    /* Of what was there before the start. */
    LOOKUP_MISSED = 1 << 0,
    LOOKUP_FOUND = 1 << 1,
    LOOKUP_DENIED = 1 << 2,
    LOOKUP_READ = 1 << 3,
    /* The start has created, changed or removed it. One of the next three says how it began. */
    LOOKUP_OWN = 1 << 4,
    LOOKUP_REPLACED = 1 << 5,
    LOOKUP_APPENDED = 1 << 6,
    LOOKUP_REMOVED = 1 << 7,
    LOOKUP_READ_BACK = 1 << 8,
    /* The start has tried to create this folder, and has then made sure that it is one. */
    LOOKUP_WANTED = 1 << 9,
    LOOKUP_ENSURED = 1 << 10,
    /* More about its first change: it would have left former contents, or failed with any. */
    LOOKUP_KEPT = 1 << 11,
    LOOKUP_EXCLUSIVE = 1 << 12,
};

struct lookup {
    char *path;         /* absolute, without links before its last part */
    char *opened;       /* the path by which it was read, if that has links; or NULL */
    unsigned uses;      /* enum lookup_use */
    uint64_t missed_by; /* the only task that has missed it, or 0 */
    uint32_t index;     /* into `all` of the lookups */
    uint32_t listed_at; /* how many lookups there were when this folder was listed */
    bool is_watched;
    bool has_modules;    /* it is a listed folder with Python modules */
    bool is_searched;    /* it is a folder that was opened otherwise than by Python's import */
    bool has_used_files; /* it is a folder below which the start has read or written */
    mode_t mode;         /* 0: it does not exist */
    uid_t owner;
    gid_t group;
    uint64_t bytes;
    int64_t modified, changed, born; /* nanoseconds since 1970; `born` may be 0 */
    int64_t doubted;                 /* the time of a read after which it may have changed, or 0 */
    char *target;                    /* of a link */
    struct lookup *source;           /* of a hard link that the start has made */
    json_t *names;                   /* of a folder that was listed */
    json_t *late_names;  /* the keys are those of them that may be newer than the listing */
    int64_t unexplained; /* a change of that folder after its listing, by another program; or 0 */
    int64_t touched;     /* when the start has last changed it, or a path below it */
    json_t *stamp;       /* of that folder then, if it shows each change of its names; or NULL */
    json_t *contents;    /* the fingerprint, with LOOKUP_READ; NULL: not yet taken */
};

struct lookups {
    int root;                   /* "/" of the workload; borrowed */
    struct mount_choice choice; /* of the mounts that count */
    struct lookup **all;
    size_t count, names, read_files;
    struct lookup **modules; /* for lookups_hash_modules() */
    size_t module_count, hashed_modules;
    json_t *indexes; /* into `all`, by path */
    struct fingerprint_budget budget;
    int64_t since, now; /* nanoseconds since 1970: the start, and the call that is handled */
    uint64_t task;      /* of that call */
    /* Python keeps compiled modules elsewhere than beside their sources. */
    bool has_distant_bytecode;
    bool has_read_inventory; /* the list of the files of an installed Python package */
    bool has_read_memory_limit;
    struct error problem; /* why they are incomplete; "reads-unknown" */
};

struct lookups lookups_new(int root, const struct mount_choice *choice);
void lookups_done(struct lookups *lookups);

/* Call it before the functions for a system call. `time_nsec` is of CLOCK_MONOTONIC. */
void lookups_begin_call(struct lookups *lookups, uint64_t task, uint64_t time_nsec);

/* Follows a path as the kernel has done, and notes the links on the way. `directory` is absolute
 * and has no links. Returns NULL after a problem. */
struct lookup *lookups_resolve(struct lookups *lookups, const char *directory, const char *path,
                               bool follows);

/* Returns NULL if no path has led there. */
struct lookup *lookups_find(const struct lookups *lookups, const char *path);

/* `result` is that of the system call, which is 0 or more after a success. */
void lookups_note_look(struct lookups *lookups, struct lookup *lookup, int64_t result);

/* For a file *.pyc that was opened, with the arguments of lookups_resolve(). */
void lookups_note_bytecode(struct lookups *lookups, const char *directory, const char *path);

/* For a mkdir(2) that has failed with EEXIST. */
void lookups_note_wanted_folder(struct lookups *lookups, struct lookup *lookup);

/* Whether a look at a file shows only that it exists. That is so in installed Python packages, of
 * which some programs look at each file that the package's inventory has. */
bool lookups_need_only_existence(const struct lookups *lookups, const struct lookup *lookup);

/* These are for calls that have succeeded. `flags` are those of open(2), and `uses` says how a
 * change begins. */
void lookups_note_open(struct lookups *lookups, struct lookup *lookup, uint64_t flags);
void lookups_note_change(struct lookups *lookups, struct lookup *lookup, unsigned uses);
void lookups_note_listing(struct lookups *lookups, struct lookup *lookup);
void lookups_note_symbolic_link(struct lookups *lookups, struct lookup *link, const char *target);
void lookups_note_hard_link(struct lookups *lookups, struct lookup *source, struct lookup *link);

/* For a call that gives a file a new time of change but leaves its contents, such as chmod(2). */
void lookups_note_status(struct lookups *lookups, struct lookup *lookup);

/* Takes the fingerprints of Python modules, which are left out while a call is handled. At that
 * time of clock_now_usec(), it leaves the rest for the next call. */
void lookups_hash_modules(struct lookups *lookups, uint64_t until_usec);

/* Looks at a path again, and returns a new object with the fingerprint of what it is now. */
json_t *lookups_renew(struct lookups *lookups, struct lookup *lookup, bool hashes);

/* The same, but no file matches the fingerprint if this one has changed since it was looked at. */
json_t *lookups_hash_unchanged(struct lookups *lookups, struct lookup *lookup);
