/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/enter.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"

struct namespace_call {
    pid_t inside;
    int (*function)(void *context);
    void *context;
};

/* Enters the pid namespace, and the mount namespace with the /proc that matches its process ids. */
static int enter_namespaces_and_fork(void *context)
{
    static const char *const kinds[] = {"pid", "mnt"};
    const struct namespace_call *call = context;

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        CLEANUP(free_ptr) char *path = text_format("/proc/%d/ns/%s", (int)call->inside, kinds[i]);
        CLEANUP(close_fd) int fd = open(path, O_RDONLY | O_CLOEXEC);

        if (fd < 0 || setns(fd, 0) < 0)
            return -errno;
    }
    /* setns(2) into a pid namespace only affects children, so it takes a second child to run the
     * function there. */
    return child_run(CHILD_DIES_WITH_PARENT, call->function, call->context);
}

int run_inside_namespaces(pid_t inside, int (*function)(void *context), void *context)
{
    struct namespace_call call = {.inside = inside, .function = function, .context = context};

    return inside ? child_run(CHILD_DIES_WITH_PARENT, enter_namespaces_and_fork, &call)
                  : function(context);
}

int open_root_of(pid_t inside)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/root", (int)inside);

    return open(inside ? path : "/", O_PATH | O_DIRECTORY | O_CLOEXEC);
}
