/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/records/suspensions.h"
#include "host/records/workloads.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/manifest-view.h"
#include "programs/snapshotctl/output.h"

static bool is_suspended(const char *state, const struct workload *workload)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    return process_tree_read(workload->root, &tree, NULL) == 0 &&
           suspension_find(state, &tree, NULL) != 0;
}

static const char *workload_state(const struct invocation *invocation,
                                  const struct workload *workload, bool alive)
{
    if (alive)
        return is_suspended(invocation->root, workload) ? "suspended" : "running";
    return workload_is_saved(workload) ? "saved" : "ended";
}

/* The command, or the root of the process tree if the command has ended. */
static pid_t first_process(const struct workload *workload)
{
    return workload->main > 0 ? workload->main : workload->root;
}

static json_t *workload_json(const struct workload *workload, const char *state, bool alive,
                             int status)
{
    json_t *object = json_build("{ss ss sO? ss? ss? ss?}", "name", workload->name, "state", state,
                                "command", workload->command, "started", workload->started, "from",
                                workload->snapshot, "saved", workload->saved);

    if (alive)
        (void)json_object_set_new(object, "pid", json_integer(first_process(workload)));
    else if (status >= 0)
        (void)json_object_set_new(object, "status", json_integer(status));
    return object;
}

static void add_workload_row(struct table *table, const struct workload *workload,
                             const char *state, bool alive, int status)
{
    table_add(table, text_copy(workload->name));
    table_add(table, text_copy(state));
    table_add(table, alive ? text_format("%d", (int)first_process(workload)) : NULL);
    table_add(table, alive || status < 0 ? NULL : text_format("%d", status));
    table_add(table, text_age(workload->started ? workload->started : ""));
    table_add(table, text_copy_or_null(workload->snapshot));
    table_add(table, view_command(workload->command));
}

int command_ps(const struct invocation *invocation, struct error *error)
{
    struct table *table = table_new("NAME|STATE|>PID|>STATUS|STARTED|FROM|COMMAND");
    json_t *list = json_array();
    char **names = NULL;
    int r = workload_names(invocation->root, &names, error);

    for (char **name = names; r == 0 && *name; name++) {
        struct workload workload = WORKLOAD_INIT;
        bool alive = workload_load_living(invocation->root, *name, &workload, NULL) == 0;

        if (alive || workload_load(invocation->root, *name, &workload, NULL) == 0) {
            const char *state = workload_state(invocation, &workload, alive);
            int status = -1;

            if (!alive)
                (void)workload_exit_status(invocation->root, *name, &status, NULL);
            (void)json_array_append_new(list, workload_json(&workload, state, alive, status));
            add_workload_row(table, &workload, state, alive, status);
            workload_done(&workload);
        }
        free(*name);
    }
    if (r == 0 && invocation->json)
        print_json_object(stdout, json_build("{sO}", "workloads", list));
    else if (r == 0)
        table_print(table, stdout);
    free(names);
    json_decref(list);
    table_free(table);
    return r;
}
