/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/service.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "programs/snapshotctl/program-output.h"

/* Restart= in systemd.service(5): these don't apply to a process that SIGKILL has ended. */
static bool restarts_killed(const char *policy)
{
    return !text_equal(policy, "no") && !text_equal(policy, "on-success") &&
           !text_equal(policy, "on-watchdog");
}

char *service_restarting(pid_t pid)
{
    static const char *const arguments[] = {"systemctl", "show", "--property=Id,MainPID,Restart",
                                            "*.service", NULL};
    CLEANUP(free_ptr) char *answer = program_output(arguments, NULL);
    CLEANUP(free_ptr) char *wanted = text_format("%d", (int)pid);
    const char *id = NULL, *main = NULL, *policy = NULL;

    /* An empty line follows each service. Its properties are in any order. */
    for (char *rest = answer, *line; rest && (line = strsep(&rest, "\n"));) {
        if (text_starts_with(line, "Id="))
            id = line + strlen("Id=");
        else if (text_starts_with(line, "MainPID="))
            main = line + strlen("MainPID=");
        else if (text_starts_with(line, "Restart="))
            policy = line + strlen("Restart=");
        if (*line && rest)
            continue;
        if (id && policy && text_equal(main, wanted))
            return restarts_killed(policy) ? text_copy(id) : NULL;
        id = main = policy = NULL;
    }
    return NULL;
}

char *service_of_self(void)
{
    CLEANUP(free_ptr) char *groups = NULL;

    if (cgroups_read(getpid(), &groups) < 0)
        return NULL;
    /* A service has a control group of its name. The system's manager does not know a user's. */
    for (char *rest = groups, *line; (line = strsep(&rest, "\n"));) {
        if (text_ends_with(line, ".service") && !strstr(line, "/user@") && strchr(line, '/'))
            return text_copy(strrchr(line, '/') + 1);
    }
    return NULL;
}

char *service_show(const char *name)
{
    return program_output((const char *const[]){"systemctl", "show", "--all", "--", name, NULL},
                          NULL);
}
