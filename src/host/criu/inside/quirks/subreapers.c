/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/subreapers.h"

#include <stddef.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/labels.h"
#include "host/criu/inside/core/records.h"

static struct records subreapers;

void subreapers_begin(int images)
{
    subreapers = records_open(images, SUBREAPERS_FILE, sizeof(uint32_t));
}

static void become_subreaper(void)
{
    const uint32_t *ids = subreapers.data;
    uint32_t own = (uint32_t)syscall(SYS_getpid);

    for (size_t i = 0; i < subreapers.count; i++) {
        if (ids[i] == own)
            (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    }
}

/* Each process that CRIU creates calls setsid() or getsid() first, to get into its session. So both
 * are places to set the flag early, and to prepare its labels. */
static void prepare_new_process(void)
{
    if (!hook_fire(HOOK_SESSION))
        return;
    become_subreaper();
    labels_prepare_process();
}

EXPORTED pid_t setsid(void)
{
    prepare_new_process();
    return (pid_t)syscall(SYS_setsid);
}

EXPORTED pid_t getsid(pid_t pid)
{
    prepare_new_process();
    return (pid_t)syscall(SYS_getsid, pid);
}
