/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/launch.h"

#include <stdio.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/records/suspensions.h"
#include "programs/snapshotctl/output.h"

enum { NAME_TRIES = 40 };

char *launch_name_of(const char *program)
{
    const char *slash = strrchr(program, '/');
    CLEANUP(free_ptr) char *stem = text_format("%.100s", slash ? slash + 1 : program);

    for (char *c = stem; *c; c++) {
        if (!strchr("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", *c))
            *c = '-';
    }
    /* Like the id of a snapshot, a name must begin with a letter or digit. */
    return !*stem || strchr("._-", *stem) ? text_copy("workload") : STEAL_PTR(stem);
}

int launch_workload(const struct invocation *invocation, const struct workload_request *request,
                    struct workload *ret_workload, struct supervisor *ret_supervisor,
                    struct error *error)
{
    const char *given = option_text(invocation, "name");
    CLEANUP(free_ptr) char *stem = launch_name_of(request->command[0]);
    struct workload_request named = *request;
    int r = 0;

    /* A new workload could get the process id of one that was suspended and has ended since. */
    suspensions_forget_ended(invocation->root);
    /* Without --name, another command may take the same free name first. */
    for (int i = 0; i < NAME_TRIES; i++) {
        CLEANUP(free_ptr)
        char *name = given ? text_copy(given) : workload_free_name(invocation->root, stem, NULL);

        error_done(error);
        named.name = name;
        r = workload_start(&named, ret_workload, ret_supervisor, error);
        if (r == 0 || given || !error_is(error, "workload-exists"))
            break;
    }
    return r;
}

void launch_announce(const struct invocation *invocation, const struct workload *workload)
{
    CLEANUP(free_ptr) char *log = workload_path(invocation->root, workload->name, "log");

    if (invocation->json)
        print_json_object(stdout, json_build("{ss si ss ss ss*}", "name", workload->name, "pid",
                                             (int)workload->main, "log", log, "stdio",
                                             workload->stdio, "snapshot", workload->snapshot));
    else
        (void)printf("%s\n", workload->name);
    (void)fflush(stdout);
}
