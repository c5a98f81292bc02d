/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads what CRIU will give to each process and thread that it restores: users, groups,
 * capabilities, seccomp filters and labels. The checks of a restore rely on it. So it is read from
 * the same images and in the same way as CRIU does, and anything that CRIU might understand
 * differently is refused.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"
#include "base/proc/filters.h"

struct criu_thread {
    pid_t process, thread; /* ids in the snapshot's pid namespace; equal for a main thread */
    struct credentials credentials;
    size_t first_filter; /* index of its oldest filter, if `credentials.seccomp` is 2 */
};

/* A seccomp filter. Filters form chains that begin with the oldest one. */
struct criu_filter {
    uint8_t *code;
    size_t length; /* in bytes */
    uint32_t flags;
    size_t next; /* index of the filter that is added after it; CRIU_FILTER_LAST: none */
};

#define CRIU_FILTER_LAST SIZE_MAX

struct criu_threads {
    /* Sorted by process, each main thread first; without processes that had ended (zombies). */
    struct criu_thread *threads;
    size_t count;
    struct criu_filter *filters;
    size_t filter_count;
};

#define CRIU_THREADS_INIT ((struct criu_threads){0})

/* Reads the images in `directory`. The caller releases the result with criu_threads_done().
 * "criu-images" for anything that CRIU would not have written. */
int criu_threads_read(int directory, struct criu_threads *ret, struct error *error);
void criu_threads_done(struct criu_threads *threads);

/* Checks that this process has the permitted capabilities of all threads, and with `with_bounding`
 * those of their bounding sets. Error: "own-privileges". */
int criu_threads_check_capabilities(const struct criu_threads *all, bool with_bounding,
                                    struct error *error);

/* Whether any of the threads could read a file, or list a directory, with this owner, group and
 * mode. The ids are those of the snapshot's user namespace. */
bool criu_threads_may_read(const struct criu_threads *all, uint32_t user, uint32_t group,
                           uint32_t mode);

/* Whether the chain that begins with `first` has all filters of `wanted`. The order does not
 * matter: the kernel runs every filter, and the strictest result counts. */
bool criu_filters_include(const struct criu_threads *all, size_t first,
                          const struct filter_list *wanted);

/* Whether a main thread shares this chain with the other threads of its process. If all threads
 * have the same filters, CRIU saves them for the main thread only. */
bool criu_filters_are_shared(const struct criu_threads *all, size_t first);

/* Gives the filters of `more` to every thread that has filters, but not all of these. They are
 * added to the thread's own. Without `keep_all` they replace them, if the thread lacks no_new_privs
 * and so could not have installed them in the target. Writes a new seccomp.img to the directory
 * `output` if any thread changes. "disk-full", "system". */
int criu_filters_extend(const struct criu_threads *all, const struct filter_list *more,
                        bool keep_all, int output, struct error *error);
