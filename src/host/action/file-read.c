/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/file-read.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/action/enter.h"
#include "host/action/settings.h"

enum { READ_TIMEOUT_USEC = 10000000 };

struct wanted_file {
    const char *path, *what;
};

/* Symbolic links are followed, because the files of a Secret are links. The file is examined before
 * it is opened for reading: opening a device may have effects, and a file of /proc could be one of
 * this process. `own_fds` is /proc/self/fd. */
static int open_regular_file(int own_fds, const char *path)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC), found = -1;
    CLEANUP(free_ptr) char *directory = path[0] == '/' ? text_copy("") : getcwd(NULL, 0);
    CLEANUP(free_ptr) char *full = NULL, *number = NULL;
    struct statfs system;
    struct stat st;
    int fd;

    if (root < 0 || !directory)
        return -ENOENT;
    full = text_format("%s/%s", directory, path);
    found = file_open_in_root(root, full, O_PATH, 0);
    if (found < 0)
        return found;
    if (fstat(found, &st) < 0 || fstatfs(found, &system) < 0 || !S_ISREG(st.st_mode) ||
        system.f_type == PROC_SUPER_MAGIC)
        return -EINVAL;
    number = text_format("%d", found);
    fd = openat(own_fds, number, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static int read_file_inside(struct hook_step *step, struct step_output *output, struct error *error)
{
    const struct wanted_file *file = step->context;
    CLEANUP(close_fd) int own_fds = open("/proc/self/fd", O_PATH | O_CLOEXEC), fd = -1;
    int r = workload_enter(step->attempt, 0, error);

    if (r < 0)
        return r;
    r = fd = open_regular_file(own_fds, file->path);
    while (r >= 0) {
        char part[4096];
        ssize_t length = read(fd, part, sizeof part);

        if (length == 0)
            return 0;
        r = length < 0 ? -errno : step_output_append(output, part, (size_t)length);
    }
    return error_set(error, "hook-denied", r, "Can't read %s", file->what);
}

int hook_file_read(const struct hook_attempt *attempt, const char *path, const char *what,
                   char **ret_text, struct error *error)
{
    const struct wanted_file file = {path, what};
    const struct hook_step step = {
        .work = read_file_inside, .attempt = attempt, .context = &file, .fd = -1};
    struct hook_answer answer;
    int r = hook_step_run(step, &answer, NULL, error);

    if (r == 0)
        *ret_text = answer.body;
    return r;
}

int hook_target_read_file(const struct hook_target *target, const char *path, char **ret_text,
                          struct error *error)
{
    CLEANUP(close_fd) int process = -1;
    struct hook_attempt attempt = {.target = target,
                                   .deadline = clock_now_usec() + READ_TIMEOUT_USEC};
    int r = process_open(process_with_argument(target->pid, path), &process, error);

    attempt.process = process;
    return r < 0 ? r : hook_file_read(&attempt, path, path, ret_text, error);
}
