/* SPDX-License-Identifier: Apache-2.0 */
#include "suspend/space.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statfs.h>

#include "basic/cleanup.h"
#include "basic/text.h"
#include "proc/maps.h"
#include "records/suspensions.h"

static int set_space_error(uint64_t needed, uint64_t available, const char *where,
                           struct error *error)
{
    CLEANUP(free_ptr) char *needed_text = text_bytes(needed);
    CLEANUP(free_ptr) char *available_text = text_bytes(available);

    return error_set(error, "suspend-space", 0, "%s are needed in %s, which has %s", needed_text,
                     where, available_text);
}

/* The size limit of a tmpfs may exceed the free memory, so its files also count as memory. */
static int check_free_space(const char *directory, uint64_t files, uint64_t staged,
                            struct error *error)
{
    uint64_t memory = memory_available(), free_space;
    struct statfs fs;

    if (statfs(directory, &fs) < 0)
        return error_set(error, "system", errno, "Can't get the free space of %s", directory);
    free_space = (uint64_t)fs.f_bavail * (uint64_t)fs.f_bsize;
    if (files > free_space)
        return set_space_error(files, free_space, directory, error);
    if (fs.f_type == TMPFS_MAGIC || fs.f_type == RAMFS_MAGIC)
        staged += files;
    return staged > memory ? set_space_error(staged, memory, "host memory", error) : 0;
}

int suspend_find_space(const char *directory, uint64_t files, uint64_t staged, char **ret_path,
                       struct error *error)
{
    /* The path is recorded for `resume`, which may run in another working directory. */
    CLEANUP(free_ptr) char *whole = realpath(directory, NULL);
    uint64_t random;
    int r;

    if (!whole)
        return error_set(error, "system", errno, "Can't open %s", directory);
    r = check_free_space(whole, files, staged, error);
    if (r < 0 || files == 0)
        return r;
    /* Other users may write to the directory, and could take a predictable name first. */
    if (getrandom(&random, sizeof random, 0) != (ssize_t)sizeof random)
        return error_set(error, "system", errno, "Can't get random bytes");
    *ret_path = text_format("%s/" SUSPENSION_FILES_PREFIX "%016" PRIx64, whole, random);
    return 0;
}

int suspend_create_directory(const char *path, int *ret_fd, struct error *error)
{
    if (mkdir(path, 0700) < 0)
        return error_set(error, "system", errno, "Can't create %s", path);
    *ret_fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return *ret_fd < 0 ? error_set(error, "system", errno, "Can't open %s", path) : 0;
}
