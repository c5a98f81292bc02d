/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/records/suspensions.h"
#include "host/workload/start.h"
#include "programs/snapshotctl/attach.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

enum { NAME_TRIES = 40 };

/* The default name: "/usr/bin/python3" gives "python3", or "python3-2" if that is in use. */
static char *default_workload_name(const char *state, const char *program)
{
    const char *slash = strrchr(program, '/');
    CLEANUP(free_ptr) char *stem = text_format("%.100s", slash ? slash + 1 : program);

    for (char *c = stem; *c; c++) {
        if (!strchr("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", *c))
            *c = '-';
    }
    /* Like the id of a snapshot, a name must begin with a letter or digit. */
    if (!*stem || strchr("._-", *stem))
        return workload_free_name(state, "workload", NULL);
    return workload_free_name(state, stem, NULL);
}

static const char **environment_of(const struct invocation *invocation)
{
    size_t count = 0;
    const char *const *texts = option_texts(invocation, "env", &count);
    const char **environment = allocate((count + 1) * sizeof *environment);

    for (size_t i = 0; i < count; i++)
        environment[i] = texts[i];
    return environment;
}

static const char **command_of(const struct invocation *invocation)
{
    const char **command = allocate((invocation->operand_count + 1) * sizeof *command);

    memcpy(command, invocation->operands, invocation->operand_count * sizeof *command);
    return command;
}

static bool wants_gpu_library(const struct invocation *invocation)
{
    const char *method = option_text(invocation, "gpu-memory");

    return text_equal(method, "direct") ||
           (text_equal(method, "auto") && access("/dev/nvidiactl", F_OK) == 0);
}

/* Without --name, another command may take the same free name first. */
static int start_with_name(const struct invocation *invocation, struct workload_request *request,
                           struct workload *ret_workload, struct supervisor *ret_supervisor,
                           struct error *error)
{
    const char *given = option_text(invocation, "name");
    int r = 0;

    for (int i = 0; i < NAME_TRIES; i++) {
        CLEANUP(free_ptr)
        char *name = given ? text_copy(given)
                           : default_workload_name(invocation->root, invocation->operands[0]);

        error_done(error);
        request->name = name;
        r = workload_start(request, ret_workload, ret_supervisor, error);
        request->name = NULL;
        if (r == 0 || given || !error_is(error, "workload-exists"))
            break;
    }
    return r;
}

static void announce_started(const struct invocation *invocation, const struct workload *workload,
                             const char *log)
{
    if (invocation->json && option_flag(invocation, "detach"))
        print_json_object(stdout,
                          json_build("{ss si ss ss}", "name", workload->name, "pid",
                                     (int)workload->main, "log", log, "stdio", workload->stdio));
    else if (option_flag(invocation, "detach"))
        (void)printf("%s\n", workload->name);
    (void)fflush(stdout);
}

int command_run(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_ptr) const char **environment = environment_of(invocation);
    CLEANUP(free_ptr) const char **command = command_of(invocation);
    CLEANUP(free_ptr) char *log = NULL;
    struct workload_request request = {
        .state = invocation->root,
        .command = command,
        .environment = environment,
        .directory = option_text(invocation, "cwd"),
        .mode = option_flag(invocation, "host-pids") ? WORKLOAD_HOST_PIDS : WORKLOAD_OWN_PIDS,
        .private_shm = !option_flag(invocation, "shared-shm"),
        .own_ipc = !option_flag(invocation, "host-ipc"),
        .preload_gpu_library = wants_gpu_library(invocation),
        .allow_io_uring = option_flag(invocation, "allow-io-uring"),
    };
    CLEANUP(workload_user_done) struct workload_user user = WORKLOAD_USER_INIT;
    struct workload workload = WORKLOAD_INIT;
    struct supervisor supervisor = SUPERVISOR_INIT;
    int r = 0;

    if (option_text(invocation, "user")) {
        r = workload_user_find(option_text(invocation, "user"), &user, error);
        request.user = &user;
    }
    if (r < 0)
        return r;
    (void)stdio_parse(option_text(invocation, "stdio"), &request.stdio);
    /* These need the mount and IPC namespaces that come with the pid namespace. */
    if (request.mode == WORKLOAD_HOST_PIDS)
        request.private_shm = request.own_ipc = false;
    /* A new workload could get the process id of one that was suspended and has ended since. */
    suspensions_forget_ended(invocation->root);
    /* attach() passes on a signal that arrives during the start. */
    if (!option_flag(invocation, "detach"))
        interrupt_catch();
    r = start_with_name(invocation, &request, &workload, &supervisor, error);
    if (r < 0)
        return r;
    log = workload_path(invocation->root, workload.name, "log");
    announce_started(invocation, &workload, log);
    if (!option_flag(invocation, "detach"))
        r = attach(invocation->root, &workload, &supervisor, log, 0, error);
    supervisor_done(&supervisor);
    workload_done(&workload);
    return r;
}
