/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a working set (working-set.h) into the page cache, in a leaf process. Nobody waits for it,
 * and a restore works without it. It reads nothing that is cached, and fills at most half of the
 * memory that is available.
 *
 * The largest files are cut short first. It is not used for processes that get their former ids on
 * the machine, because its threads could take these ids.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

struct credentials;
struct file_prefetch;

/* `list`: the member of the manifest, which is untrusted and has to outlive the prefetch. `root`:
 * "/" as the processes will see it. `creator`: whose rights apply; NULL: ours. Returns NULL without
 * a list, or if no process can be started. The other functions accept that. */
struct file_prefetch *file_prefetch_start(const json_t *list, int root,
                                          const struct credentials *creator);

/* Waits up to `msec` for its end, and returns whether it has ended. */
bool file_prefetch_await(struct file_prefetch *prefetch, int msec);

/* A file on the same mount as the root directory, which in a container is its image. */
struct prefetch_trouble {
    char *path; /* NULL: there is no trouble. The caller frees it */
    int number; /* why its storage has failed, as an errno; 0: it does not answer */
};

/* Finds a file that could not be read, or one that a living prefetch is reading while no read has
 * ended for `seconds`. A process that was forked after the start may call it, too. */
struct prefetch_trouble file_prefetch_find_trouble(const struct file_prefetch *prefetch,
                                                   unsigned seconds);

/* Lets it continue until it is done or the process `program` has ended, also after the end of this
 * process. With 0 it is stopped, without a wait for storage that hangs. */
void file_prefetch_free(struct file_prefetch *prefetch, pid_t program);
