/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/secret.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "host/engine/unsupported.h"
#include "host/gpu/driver/driver.h"
#include "host/workload/start.h"
#include "programs/snapshotctl/attach.h"
#include "programs/snapshotctl/auto/machine-shm.h"
#include "programs/snapshotctl/auto/ready-url.h"
#include "programs/snapshotctl/auto/run.h"
#include "programs/snapshotctl/engine-choice.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/launch.h"

enum { NOTE_MAXIMUM = 4096 };

static bool variable_is_set(const struct invocation *invocation, const char *name)
{
    CLEANUP(free_ptr) char *start = text_format("%s=", name);
    size_t count = 0;
    const char *const *texts = option_texts(invocation, "env", &count);

    for (size_t i = 0; i < count; i++) {
        if (text_starts_with(texts[i], start))
            return true;
    }
    return getenv(name) != NULL;
}

/* The engine that the command is, or that the options name. */
struct run_engine {
    json_t *command; /* in UTF-8 */
    struct engine_choice choice;
    json_t *of_url;  /* what --ready says, or NULL */
    json_t *own;     /* the profile of the user, with that; or NULL */
    json_t *profile; /* NULL: none applies */
};

static void run_engine_done(struct run_engine *engine)
{
    json_decref(engine->command);
    json_decref(engine->of_url);
    json_decref(engine->own);
    json_decref(engine->profile);
}

/* A profile for `snapshotctl checkpoint` may expect a program that runs already. */
static void let_profile_await_start(json_t *own)
{
    json_auto_t *defaults =
        json_build("{sb si}", "repeat", 1, "timeoutSeconds", AUTO_READY_SECONDS);

    (void)json_object_update_missing(json_array_get(json_object_get(own, "ready"), 0), defaults);
}

static int read_ready_option(const struct invocation *invocation, json_t **ret_profile,
                             struct error *error)
{
    const char *url = option_text(invocation, "ready");

    if (url && !option_flag(invocation, "auto"))
        return error_set(error, "usage", 0, "--ready needs --auto");
    return url ? ready_url_parse(url, ret_profile, error) : 0;
}

static int add_ready_url(struct run_engine *engine, const json_t *lines, struct error *error)
{
    json_auto_t *own = engine->own, *found = STEAL_PTR(engine->profile);

    engine->choice.profile = engine->own = ready_url_combine(engine->of_url, own, found);
    return profile_find(&engine->choice, lines, &engine->profile, error);
}

static int find_engine_of_command(const struct invocation *invocation, struct run_engine *engine,
                                  struct error *error)
{
    json_auto_t *lines = NULL;
    int r = engine_choice_read(invocation, &engine->choice, &engine->own, error);

    if (option_flag(invocation, "auto"))
        let_profile_await_start(engine->own);
    engine->command = json_array();
    for (size_t i = 0; i < invocation->operand_count; i++) {
        CLEANUP(free_ptr) char *argument = text_to_utf8(invocation->operands[i]);

        (void)json_array_append_new(engine->command, json_string(argument));
    }
    lines = json_build("[O]", engine->command);
    if (r == 0)
        r = profile_find(&engine->choice, lines, &engine->profile, error);
    return r == 0 && engine->of_url ? add_ready_url(engine, lines, error) : r;
}

/* Appends NAME=VALUE to `added` for each variable of the engine's profile that is not set. */
static void add_engine_variables(const struct invocation *invocation, const json_t *profile,
                                 json_t *added)
{
    CLEANUP(buffer_done) struct buffer shown = BUFFER_INIT(NOTE_MAXIMUM);
    json_auto_t *variables = profile ? json_deep_copy(profile_variables(profile)) : NULL;
    const char *name;
    json_t *value;

    json_object_foreach(variables, name, value)
    {
        CLEANUP(free_ptr) char *assignment = text_format("%s=%s", name, json_string_value(value));

        if (variable_is_set(invocation, name))
            continue;
        (void)json_array_append_new(added, json_string(assignment));
        (void)buffer_printf(&shown, " ");
        (void)secret_hide(&shown, NULL, assignment);
    }
    if (shown.data && (!option_flag(invocation, "auto") || invocation->verbose))
        reporter_notef(invocation->reporter,
                       "For a checkpoint, %s starts with%s. `--engine none` turns this off "
                       "[engine-variables]",
                       profile_name(profile), shown.data);
}

static const char **environment_of(const struct invocation *invocation, const json_t *added)
{
    size_t count = 0;
    const char *const *texts = option_texts(invocation, "env", &count);
    const char **environment = allocate((count + json_array_size(added) + 1) * sizeof *environment);

    for (size_t i = 0; i < count; i++)
        environment[i] = texts[i];
    for (size_t i = 0; i < json_array_size(added); i++)
        environment[count + i] = json_string_value(json_array_get(added, i));
    return environment;
}

static const char **command_of(const struct invocation *invocation)
{
    const char **command = allocate((invocation->operand_count + 1) * sizeof *command);

    memcpy(command, invocation->operands, invocation->operand_count * sizeof *command);
    return command;
}

/* With --host-pids, a snapshot needs the installed library, which an upgrade replaces. So that is
 * not the default. */
static bool wants_gpu_library(const struct invocation *invocation)
{
    const char *method = option_text(invocation, "gpu-memory");

    return text_equal(method, "direct") ||
           (text_equal(method, "auto") && !option_flag(invocation, "host-pids") &&
            cuda_machine_has_driver());
}

/* Whether a profile has added a variable that it did not have in release 0.5.0. That release could
 * save an engine only where the variable changes nothing. */
static bool is_newer_default(const struct invocation *invocation, const char *assignment)
{
    static const char *const newer[] = {"VLLM_FLASHINFER_ALLREDUCE_BACKEND=trtllm",
                                        "UCX_TLS=tcp,self,posix,cma,cuda_copy,cuda_ipc", NULL};
    CLEANUP(free_ptr) char *name = text_format("%.*s", (int)strcspn(assignment, "="), assignment);

    return text_is_one_of(assignment, newer) && !variable_is_set(invocation, name);
}

/* Returns the variables that the command gets, as a new array. They are part of its id, so newer
 * defaults are left out. */
static json_t *list_all_variables(const struct invocation *invocation,
                                  const struct workload_request *request)
{
    json_t *all = json_array();

    for (char **variable = environ; *variable; variable++)
        (void)json_array_append_new(all, json_string_nocheck(*variable));
    if (request->user)
        workload_user_list_variables(request->user, all);
    for (const char *const *variable = request->environment; *variable; variable++) {
        if (!is_newer_default(invocation, *variable))
            (void)json_array_append_new(all, json_string_nocheck(*variable));
    }
    return all;
}

/* `obstacle`: why the engine could not be found, or empty. */
static int run_automatically(const struct invocation *invocation,
                             const struct workload_request *workload,
                             const struct run_engine *engine, struct error *obstacle,
                             struct error *error)
{
    json_auto_t *environment = list_all_variables(invocation, workload);
    const struct auto_request request = {.invocation = invocation,
                                         .workload = workload,
                                         .command = engine->command,
                                         .environment = environment,
                                         .engine = engine->choice,
                                         .profile = engine->profile};

    if (workload->mode == WORKLOAD_HOST_PIDS || workload->stdio != STDIO_LOG)
        return error_set(error, "usage", 0, "--auto can't be combined with --host-pids or --stdio");
    if (!obstacle->code && json_array_size(json_object_get(engine->profile, "ready")) == 0)
        (void)error_set(obstacle, "source-no-probe", 0,
                        engine->profile ? "The profile has no member `ready`"
                                        : "The command is no known engine");
    return auto_run(&request, obstacle, error);
}

static int run_plainly(const struct invocation *invocation, const struct workload_request *request,
                       struct error *error)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    CLEANUP(supervisor_done) struct supervisor supervisor = SUPERVISOR_INIT;
    CLEANUP(free_ptr) char *log = NULL;
    const bool detaches = option_flag(invocation, "detach");
    int r;

    /* attach() passes on a signal that arrives during the start. */
    if (!detaches)
        interrupt_catch();
    r = launch_workload(invocation, request, &workload, &supervisor, error);
    if (r == 0 && detaches)
        launch_announce(invocation, &workload);
    if (r < 0 || detaches)
        return r;
    log = workload_path(invocation->root, workload.name, "log");
    return attach(invocation->root, &workload, &supervisor, log, 0, error);
}

int command_run(const struct invocation *invocation, struct error *error)
{
    json_auto_t *added = json_array();
    CLEANUP(free_ptr) const char **environment = NULL;
    CLEANUP(free_ptr) const char **command = command_of(invocation);
    struct workload_request request = {
        .state = invocation->root,
        .command = command,
        .directory = option_text(invocation, "cwd"),
        .mode = option_flag(invocation, "host-pids") ? WORKLOAD_HOST_PIDS : WORKLOAD_OWN_PIDS,
        .private_shm = !option_flag(invocation, "shared-shm"),
        .own_ipc = !option_flag(invocation, "host-ipc"),
        .preload_gpu_library = wants_gpu_library(invocation),
        .allow_io_uring = option_flag(invocation, "allow-io-uring"),
    };
    CLEANUP(workload_user_done) struct workload_user user = WORKLOAD_USER_INIT;
    CLEANUP(run_engine_done) struct run_engine engine = {0};
    CLEANUP(error_done) struct error obstacle = ERROR_INIT;
    const bool is_automatic = option_flag(invocation, "auto");
    int r = read_ready_option(invocation, &engine.of_url, error);

    if (r < 0)
        return r;
    r = find_engine_of_command(invocation, &engine, is_automatic ? &obstacle : error);
    if (r < 0 && !is_automatic)
        return r;
    /* A worker that is never saved needs none of the variables. */
    if (!is_automatic || profile_check_gated(engine.profile, &obstacle) == 0)
        add_engine_variables(invocation, engine.profile, added);
    environment = environment_of(invocation, added);
    request.environment = environment;
    if (option_text(invocation, "user")) {
        r = workload_user_find(option_text(invocation, "user"), &user, error);
        if (r < 0)
            return r;
        request.user = &user;
    }
    (void)stdio_parse(option_text(invocation, "stdio"), &request.stdio);
    /* These need the mount and IPC namespaces that come with the pid namespace. */
    if (request.mode == WORKLOAD_HOST_PIDS)
        request.private_shm = request.own_ipc = false;
    if (is_automatic && request.private_shm && machine_shm_may_have_model(&request)) {
        request.private_shm = false;
        request.temporary_shm = true;
    }
    return is_automatic ? run_automatically(invocation, &request, &engine, &obstacle, error)
                        : run_plainly(invocation, &request, error);
}
