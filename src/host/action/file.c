/* SPDX-License-Identifier: Apache-2.0 */
/* An action that waits for a file, or creates it. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "host/action/enter.h"
#include "host/action/kinds.h"

/* An existing file is never opened for reading or writing: it may be a device or a pipe. */
static int find_or_create_file(const char *path, bool create)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC), fd = -1;
    const char *relative = path + strspn(path, "/");

    if (root < 0)
        return -errno;
    (void)umask(0);
    fd = file_open_beneath(root, relative, O_PATH, 0);
    if (fd == -ENOENT && create)
        fd = file_open_beneath(root, relative, O_WRONLY | O_CREAT | O_EXCL, 0644);
    if (fd == -EEXIST)
        fd = file_open_beneath(root, relative, O_PATH, 0);
    return fd < 0 ? fd : 0;
}

static int visit_file_inside(struct hook_step *step, struct step_output *output,
                             struct error *error)
{
    const json_t *file = json_object_get(step->attempt->action, "file");
    bool create = json_is_true(json_object_get(file, "create"));
    int r = workload_enter(step->attempt, 0, error);

    (void)output;
    if (r < 0)
        return r;
    r = find_or_create_file(json_member_text(file, "path"), create);
    if (r == -ELOOP || r == -EXDEV)
        return error_set(error, "hook-failed", ELOOP,
                         "The path has a symbolic link, or leaves the root of the workload");
    return r < 0 ? error_set(error, "hook-failed", r, create ? "Can't create it" : "Can't find it")
                 : 0;
}

int hook_file_visit(struct hook_attempt *attempt, struct hook_answer *ret_answer,
                    struct error *error)
{
    const struct hook_step step = {.work = visit_file_inside, .attempt = attempt, .fd = -1};
    int r = hook_step_run(step, ret_answer, NULL, error);

    attempt->final = r == -ELOOP;
    return r;
}
