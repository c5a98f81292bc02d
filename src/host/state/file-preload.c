/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/file-preload.h"

#include <fcntl.h>
#include <stdatomic.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "data/copy/thread-pool.h"
#include "host/state/file-digests.h"

enum {
    FILES_MINIMUM = 64,
    THREADS = 8, /* they wait for the disk */
    /* The restore reads a small file for its digest, or CRIU faults most of it in: it writes to the
     * data of each library, and the kernel reads around these pages. */
    WHOLE_MAXIMUM = 2 << 20,
    HEAD_BYTES = 16 << 10, /* of the others, for the build id */
};

struct file_preload {
    const json_t *list;
    int root;
    atomic_size_t next;
};

static void preload_file(const json_t *saved, int root)
{
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(saved, "path"));
    CLEANUP(close_fd) int handle = -1, fd = -1;
    struct stat st;

    if (path && path[0] == '/')
        handle = file_find_regular(root, path, &st);
    if (handle >= 0)
        fd = file_reopen(handle);
    if (fd >= 0)
        (void)posix_fadvise(fd, 0, st.st_size <= WHOLE_MAXIMUM ? st.st_size : HEAD_BYTES,
                            POSIX_FADV_WILLNEED);
}

static int preload_next_files(void *context, unsigned thread, const atomic_bool *stop,
                              struct error *error)
{
    struct file_preload *preload = context;

    (void)thread;
    (void)stop;
    (void)error;
    for (const json_t *saved;
         (saved = json_array_get(preload->list, atomic_fetch_add(&preload->next, 1)));)
        preload_file(saved, preload->root);
    return 0;
}

static int run_file_preload(void *context, const struct progress *progress, struct error *error)
{
    (void)progress;
    return parallel_run(THREADS, preload_next_files, context, error);
}

struct helper *file_preload_start(const json_t *list, int root)
{
    struct file_preload preload = {.list = list, .root = root};
    struct helper *helper = NULL;

    if (json_array_size(list) >= FILES_MINIMUM)
        (void)helper_start(run_file_preload, &preload, HELPER_IS_SILENT, &helper, NULL);
    return helper;
}
