/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the names of files say about them. The kernel reports a file by its real path, without the
 * links that led there, but a renewal often changes only a link. So the paths in the arguments and
 * variables of a workload are resolved while it runs, and those in its small text files.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

struct read_names {
    int root;             /* "/" of the workload; borrowed */
    json_t *commands;     /* the command lines that were searched */
    json_t *named;        /* real paths that a word stands for */
    json_t *links;        /* for some of these, that word, if it leads through a link */
    json_t *caches;       /* words that follow the name of a cache, as absolute paths */
    json_t *temporaries;  /* the temporary folders: /tmp, /var/tmp, and each value of TMPDIR */
    size_t unnamed_texts; /* that were searched */
};

struct read_names read_names_new(int root);
void read_names_done(struct read_names *names);

/* Searches the arguments and variables of a process, once for each command line. */
void read_names_add_process(struct read_names *names, pid_t pid);

/* Searches a small text that the process has read. If no word has named it, as with an included
 * file of settings, only the links of its absolute paths count. */
void read_names_add_text(struct read_names *names, pid_t pid, const char *real, int fd);

/* Adds the real paths of the caches and of the temporary folders. They may not have existed when
 * they were named. */
void read_names_resolve_caches(struct read_names *names);

/* Returns the path by which the workload has probably opened a file. The caller frees it. */
char *read_names_find_path(const struct read_names *names, const char *real);

/* Returns where an absolute path leads now, or NULL. The caller frees it. */
char *read_names_resolve(const struct read_names *names, const char *path);

/* Whether the file describes the machine, is a log, a pid file or a header of the system, or is in
 * a cache. */
bool read_names_differ_by_design(const struct read_names *names, const char *real);

/* The rest is for the complete record of a start, which makes fewer exceptions. */

/* Forgets the caches that contain a real `folder`, which has more than a cache. */
void read_names_keep_folder(struct read_names *names, const char *folder);

/* Returns a new array with the caches that words have named. */
json_t *read_names_list_caches(const struct read_names *names);

/* Whether a real path is a temporary folder itself. */
bool read_names_is_temporary(const struct read_names *names, const char *real);

/* Returns the length of the nearest temporary folder above a real path, or 0. */
size_t read_names_find_temporary(const struct read_names *names, const char *real);

/* Whether a word names a real path, or one below it. */
bool read_names_lead_to(const struct read_names *names, const char *real);

bool read_names_is_log(const char *path);
bool read_names_is_of_stasis(const char *path);
bool read_names_is_in_log_folder(const char *path);
bool read_names_is_model(const char *path);
bool read_names_is_bytecode(const char *path); /* Python's, for which its source stands */
bool read_names_is_in_known_cache(const char *path);

enum read_class {
    READ_COUNTS,
    READ_DOWNLOAD, /* a model in a cache, which a new machine may lack */
    READ_EXEMPT,
};

/* `path` has no links. `names` may be NULL unless `is_file`. Logs are left to the caller. */
enum read_class read_names_classify(const struct read_names *names, const char *path, bool is_file);
