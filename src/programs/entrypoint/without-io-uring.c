/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/without-io-uring.h"

#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/log.h"
#include "base/basic/text.h"
#include "base/proc/io-uring.h"

/* The container's seccomp profile may kill a process for a call, so a child makes it first. */
static bool succeeds_in_child(int (*attempt)(void))
{
    pid_t child = fork();
    int status;

    if (child == 0)
        _exit(attempt() < 0);
    return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}

/* The kernel reads the invalid address only if the call is allowed. */
static int reach_io_uring(void)
{
    return syscall(SYS_io_uring_setup, 1, NULL) < 0 && errno != EFAULT ? -errno : 0;
}

/*
 * With no_new_privs, setuid programs and file capabilities give no rights. Root has them already.
 * Another user may need them, unless the program is an engine whose profile wants no io_uring.
 */
static bool may_forgo_privileges(void)
{
    return geteuid() == 0 || text_equal(getenv("UV_USE_IO_URING"), "0");
}

static int install_filter(void)
{
    int r = disable_io_uring();

    if (r != -EACCES || !may_forgo_privileges())
        return r;
    return prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL) < 0 ? -errno : disable_io_uring();
}

void source_disable_io_uring(void)
{
    if (!succeeds_in_child(reach_io_uring))
        return;
    if (succeeds_in_child(install_filter) && install_filter() == 0)
        log_info("io_uring is disabled, because a program that uses it can't be saved");
    else
        log_info("io_uring stays available, and a program that uses it can't be saved. To disable "
                 "it, the container needs allowPrivilegeEscalation: false, and a seccomp profile "
                 "that allows the system call seccomp");
}
