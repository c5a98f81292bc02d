/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the arguments and variables of a workload say about its files. The kernel reports a file by
 * its real path, without the links that led there, but a renewal often changes only a link. So the
 * paths in these words are resolved while it runs, and those in its small text files.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

struct read_names {
    int root;               /* "/" of the workload; borrowed */
    json_t *commands;       /* the command lines that were searched */
    json_t *named;          /* real paths that a word stands for */
    json_t *links;          /* for some of these, that word, if it leads through a link */
    json_t *caches;         /* words that follow the name of a cache, as absolute paths */
    json_t *compile_caches; /* the same for these */
    json_t *temporaries;    /* the temporary folders: /tmp, /var/tmp, and each value of TMPDIR */
    size_t unnamed_texts;   /* that were searched */
};

struct read_names read_names_new(int root);
void read_names_done(struct read_names *names);

/* Searches the arguments and variables of a process, once for each command line. */
void read_names_add_process(struct read_names *names, pid_t pid);

/* Searches a small text that the process has read. If no word has named it, as with an included
 * file of settings, only the links of its absolute paths count. */
void read_names_add_text(struct read_names *names, pid_t pid, const char *real, int fd);

/* Adds the real paths of the caches and of the temporary folders. They may not have existed when
 * they were named. A temporary folder has more than a cache, and so has one that contains the
 * working `directory`, which may be NULL. */
void read_names_resolve_caches(struct read_names *names, const char *directory);

/* Returns the path by which the workload has probably opened a file. The caller frees it. */
char *read_names_find_path(const struct read_names *names, const char *real);

/* Returns where an absolute path leads now, or NULL. The caller frees it. */
char *read_names_resolve(const struct read_names *names, const char *path);

/* Returns those of enum path_fact (rules.h) that follow from the words. */
unsigned read_names_find_facts(const struct read_names *names, const char *real);

/* Returns a new array with the compile caches that words have named. */
json_t *read_names_list_compile_caches(const struct read_names *names);

/* Whether a real path is a temporary folder itself. */
bool read_names_is_temporary(const struct read_names *names, const char *real);

/* Returns the length of the nearest temporary folder above a real path, or 0. */
size_t read_names_find_temporary(const struct read_names *names, const char *real);

/* Whether a word names a real path, or one below it. */
bool read_names_lead_to(const struct read_names *names, const char *real);
