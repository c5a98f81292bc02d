/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/suspend/space.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statfs.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "host/records/suspensions.h"

int suspend_find_room(const char *directory, uint64_t staged, uint64_t *ret_room,
                      struct error *error)
{
    uint64_t memory = memory_available(), room;
    CLEANUP(free_ptr) char *needed_text = text_bytes(staged), *memory_text = text_bytes(memory);
    struct statfs fs;

    if (statfs(directory, &fs) < 0)
        return error_set(error, "system", errno, "Can't get the free space of %s", directory);
    if (staged > memory)
        return error_set(error, "suspend-space", 0, "%s are needed in host memory, which has %s",
                         needed_text, memory_text);
    room = (uint64_t)fs.f_bavail * (uint64_t)fs.f_bsize;
    /* The size limit of a tmpfs may exceed the free memory, and its files are in that memory. */
    if ((fs.f_type == TMPFS_MAGIC || fs.f_type == RAMFS_MAGIC) && room > memory - staged)
        room = memory - staged;
    *ret_room = room > 0 ? room : 1;
    return 0;
}

int suspend_choose_directory(const char *directory, char **ret_path, struct error *error)
{
    /* The path is recorded for `resume`, which may run in another working directory. */
    CLEANUP(free_ptr) char *whole = realpath(directory, NULL);
    uint64_t random;

    if (!whole)
        return error_set(error, "system", errno, "Can't open %s", directory);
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
