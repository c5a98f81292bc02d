/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/source.h"

#include "base/basic/fault.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/command-line.h"
#include "host/engine/unsupported.h"
#include "operations/hooks/canary.h"
#include "operations/hooks/crash.h"
#include "operations/hooks/idle.h"
#include "operations/hooks/record.h"
#include "operations/hooks/waker.h"

enum { TRY_SECONDS = 5 };

struct source_hooks {
    const struct hooks_options *options;
    pid_t pid;
    int lock;
    struct phases *phases;
    json_t *profile; /* NULL: none applies */
    json_t *recipe;  /* the same. Once the source has answered a canary, it has only that one */
    json_t *ranks;   /* as from profile_ranks() */
    struct process_tree processes; /* when the source was ready */
    json_t *expected;              /* from the canary, or NULL */
    json_t *record;
    struct hook_sequence sequence;
    struct waker waker;
};

bool hooks_are_chosen(const struct hooks_options *options)
{
    const struct engine_choice *choice = &options->engine;

    return choice->profile || (choice->name && !text_equal(choice->name, ENGINE_NONE));
}

struct source_hooks *source_hooks_new(const struct hooks_options *options, pid_t pid, int lock,
                                      struct phases *phases)
{
    struct source_hooks *hooks = allocate(sizeof *hooks);

    *hooks = (struct source_hooks){
        .options = options, .pid = pid, .lock = lock, .phases = phases, .waker = WAKER_INIT};
    return hooks;
}

/* `reporter` learns why the engine's configuration file can't be read, and may be NULL. */
static int find_profile_and_config(const struct hooks_options *options, pid_t pid,
                                   struct reporter *reporter, struct hook_target *ret_target,
                                   json_t **ret_profile, struct error *error)
{
    const struct hook_target target = {
        .pid = pid, .arguments = options->arguments, .environment = options->environment};
    json_auto_t *commands = hook_target_commands(&target);
    int r = profile_find(&options->engine, commands, ret_profile, error);

    *ret_target = target;
    if (r < 0)
        return r;
    /* The profile owns it, so that the target only borrows. */
    (void)json_object_set_new(*ret_profile, "config",
                              hook_config_read(*ret_profile, &target, reporter));
    ret_target->config = json_object_get(*ret_profile, "config");
    return 0;
}

int hooks_find_profile(const struct hooks_options *options, pid_t pid,
                       struct hook_target *ret_target, json_t **ret_profile, struct error *error)
{
    return find_profile_and_config(options, pid, NULL, ret_target, ret_profile, error);
}

static int check_engine_support(const struct hooks_options *options, const json_t *profile,
                                const struct hook_target *target, struct error *error)
{
    int r = options->is_gated ? profile_check_gated(profile, error) : 0;

    return r < 0 ? r : profile_check_arguments(profile, target, error);
}

int hooks_check_engine(const struct hooks_options *options, pid_t pid, struct error *error)
{
    json_auto_t *profile = NULL;
    struct hook_target target;
    int r = hooks_find_profile(options, pid, &target, &profile, error);

    return r < 0 ? r : check_engine_support(options, profile, &target, error);
}

/* Only an engine that runs shows the arguments that a script has given it. */
static int examine_ready_engine(struct source_hooks *hooks, struct error *error)
{
    json_auto_t *profile = NULL;
    struct hook_target target;
    int r = hooks_find_profile(hooks->options, hooks->pid, &target, &profile, error);

    if (r < 0)
        return r;
    if (json_object_set(hooks->profile, "config", json_object_get(profile, "config")) == 0)
        hooks->sequence.target.config = target.config;
    hooks->ranks = profile_ranks(profile, &target);
    (void)process_tree_read(hooks->pid, &hooks->processes, NULL);
    return check_engine_support(hooks->options, profile, &target, error);
}

static int run_hook(struct source_hooks *hooks, const char *member, const char *phase,
                    struct error *error)
{
    const json_t *actions = json_object_get(hooks->recipe, member);

    if (json_array_size(actions) == 0)
        return 0;
    phases_next(hooks->phases, phase);
    return hook_sequence_run(&hooks->sequence, actions, 0, error);
}

int source_hooks_await_ready(struct source_hooks *hooks, struct error *error)
{
    const struct hooks_options *options = hooks->options;
    struct hook_target target;
    int r = find_profile_and_config(options, hooks->pid, hooks->phases->reporter, &target,
                                    &hooks->profile, error);

    if (r == 0 && hooks->profile)
        hooks->recipe = profile_recipe(hooks->profile, &target, options->is_fresh);
    if (r == 0)
        r = check_engine_support(options, hooks->profile, &target, error);
    if (r == 0)
        r = hooks_record_check_secrets(hooks->recipe, error);
    if (r < 0)
        return r;
    if (!hooks->recipe && hooks_are_chosen(options))
        reporter_note(hooks->phases->reporter,
                      "The workload runs no known engine, so it is saved without hooks and without "
                      "a canary [engine-not-found]");
    hooks->sequence =
        hook_sequence_new(options, hooks->pid, hooks->recipe, hooks->phases->reporter);
    hooks->sequence.target.config = target.config;
    hooks->sequence.target.waits = options->notes_waits ? hooks->phases->reporter : NULL;
    hooks->sequence.target.on_attempt = options->on_ready_attempt;
    hooks->sequence.target.context = options->context;
    r = run_hook(hooks, "ready", "ready", error);
    hooks->sequence.target.on_attempt = NULL;
    hooks->sequence.target.waits = NULL;
    if (r < 0)
        return error_wrap(error, r, "The workload did not get ready");
    if (options->on_stage)
        options->on_stage(options->context, HOOKS_READY, 0, 0);
    return examine_ready_engine(hooks, error);
}

bool source_hooks_try_ready(const struct hooks_options *options, pid_t pid, const json_t *recipe)
{
    static const char *const waits[] = {"repeat", "repeatAlways", "initialDelaySeconds",
                                        "successThreshold"};
    CLEANUP(hook_sequence_done)
    struct hook_sequence sequence = hook_sequence_new(options, pid, recipe, NULL);
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    json_auto_t *action = json_deep_copy(json_array_get(json_object_get(recipe, "ready"), 0));

    for (size_t i = 0; i < sizeof waits / sizeof waits[0]; i++)
        (void)json_object_del(action, waits[i]);
    (void)json_object_set_new(action, "timeoutSeconds", json_integer(TRY_SECONDS));
    return !action || hook_sequence_ask(&sequence, action, NULL, &failure) == 0;
}

/* A program that has answered a real request has loaded. */
static int await_idle_source(struct source_hooks *hooks, struct error *error)
{
    if (!hooks->options->awaits_idle ||
        json_array_size(json_object_get(hooks->recipe, "warmUp")) > 0 ||
        json_array_size(json_object_get(hooks->recipe, "canary")) > 0)
        return 0;
    phases_next(hooks->phases, "idle");
    return idle_await(hooks->pid, IDLE_WAIT_SECONDS, hooks->phases->reporter, error);
}

int source_hooks_warm_up(struct source_hooks *hooks, struct error *error)
{
    const struct hooks_options *options = hooks->options;
    int r = run_hook(hooks, "warmUp", "warm up", error);

    if (r < 0)
        return crash_explain(&hooks->processes, error_wrap(error, r, "The warm-up failed"), error);
    r = await_idle_source(hooks, error);
    if (r == 0)
        r = fault_point("hooks-warm", error);
    return r == 0 && options->admit ? options->admit(options->context, hooks->recipe, error) : r;
}

/* Only an engine that lacks the route is excused, unless a profile says that its request is
 * optional. One that does not answer at all is never saved. */
static int explain_canary_failure(const struct source_hooks *hooks, const json_t *canary,
                                  int result, struct error *failure, struct error *error)
{
    const json_t *request = json_object_get(canary, "request");
    const char *advice =
        error_is(failure, "hook-denied") ? "" : json_member_text(request, "advice");

    if (error_is(failure, "hook-missing") ||
        (!error_is(failure, "hook-timeout") && hook_failure_is_excused(request, failure))) {
        reporter_notef(hooks->phases->reporter,
                       "Copies are not checked by a canary: %s%s%s [canary-skipped]",
                       failure->message, *advice ? ". " : "", advice);
        return 0;
    }
    if (error_is(failure, "hook-failed") || error_is(failure, "hook-timeout"))
        return error_set(error, "canary-failed", 0, "The workload failed its test request: %s",
                         failure->message);
    error_move(error, failure);
    return result;
}

/* A misspelled pointer would weaken the check unnoticed. */
static void note_missing_values(const struct source_hooks *hooks, const json_t *canary,
                                json_t *answer)
{
    static const char *const lists[] = {"equal", "near"};

    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        const json_t *list = json_object_get(canary, lists[i]);
        size_t found = 0;

        for (size_t k = 0; k < json_array_size(list); k++)
            found += hook_answer_at(answer, json_string_value(json_array_get(list, k))) != NULL;
        if (found == 0 && json_array_size(list) > 0)
            reporter_notef(hooks->phases->reporter,
                           "The answer to the canary has no value of '%s', such as %.100s "
                           "[canary-partial]",
                           lists[i], json_string_value(json_array_get(list, 0)));
    }
}

/* Appends two answers of each rank. */
static int collect_answers(struct source_hooks *hooks, const json_t *canary, json_t *answers,
                           struct error *error)
{
    for (unsigned i = 0; i < 2 * canary_rank_count(hooks->ranks); i++) {
        json_auto_t *request = canary_request_new(canary, hooks->ranks, i / 2);
        json_t *answer;
        int r = hook_sequence_ask(&hooks->sequence, request, &answer, error);

        /* A route that has answered before is not missing. */
        if (i > 0 && error_is(error, "hook-missing"))
            error->code = "hook-failed";
        if (r < 0)
            return canary_name_rank(hooks->ranks, i / 2, r, error);
        (void)json_array_append_new(answers, answer);
    }
    return 0;
}

/* All ranks have the same weights, so the answer of the first one is expected of each. */
static int expect_answers(struct source_hooks *hooks, json_t *canary, const json_t *answers,
                          struct error *error)
{
    bool exact = true;

    for (unsigned rank = 0; rank < canary_rank_count(hooks->ranks); rank++) {
        json_t *first = json_array_get(answers, 2 * (size_t)rank);
        json_t *second = json_array_get(answers, 2 * (size_t)rank + 1);
        json_auto_t *own = NULL;
        int r = canary_expect(canary, first, second, &own, error);

        if (r < 0)
            return canary_name_rank(hooks->ranks, rank, r, error);
        if (rank == 0)
            hooks->expected = json_incref(own);
        exact = exact && json_is_true(json_object_get(own, "exact")) &&
                canary_compare(canary, hooks->expected, second, NULL) == 0;
    }
    (void)json_object_set_new(hooks->expected, "exact", json_boolean(exact));
    note_missing_values(hooks, canary, json_array_get(answers, 1));
    if (!exact)
        reporter_note(hooks->phases->reporter,
                      "The engine gave two different answers to the canary, so copies only have to "
                      "answer in the same form [canary-weak]");
    (void)json_object_set(hooks->recipe, "canary", canary);
    return 0;
}

/* Uses the first canary whose route the source has. */
static int try_canaries(struct source_hooks *hooks, const json_t *canaries, struct error *error)
{
    CLEANUP(error_done) struct error missing = ERROR_INIT;

    for (size_t i = 0; i < json_array_size(canaries); i++) {
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        json_t *canary = json_array_get(canaries, i);
        json_auto_t *answers = json_array();
        int r = collect_answers(hooks, canary, answers, &failure);

        if (r == 0)
            return expect_answers(hooks, canary, answers, error);
        if (!error_is(&failure, "hook-missing"))
            return explain_canary_failure(hooks, canary, r, &failure, error);
        if (i == 0)
            error_move(&missing, &failure);
    }
    return explain_canary_failure(hooks, json_array_get(canaries, 0), -ENOENT, &missing, error);
}

int source_hooks_ask_canary(struct source_hooks *hooks, struct error *error)
{
    json_auto_t *canaries = json_incref(json_object_get(hooks->recipe, "canary"));

    if (json_array_size(canaries) == 0 || hooks->options->skip_canary)
        return 0;
    phases_next(hooks->phases, "canary");
    return crash_explain(&hooks->processes, try_canaries(hooks, canaries, error), error);
}

/* `owner` is a recipe, or one of its methods. */
static bool config_has_key(const struct source_hooks *hooks, const json_t *owner)
{
    return arguments_have_any(hooks->sequence.target.config,
                              json_object_get(json_object_get(owner, "apiKey"), "flags"));
}

static int write_record(struct source_hooks *hooks, struct error *error)
{
    json_auto_t *config =
        config_has_key(hooks, hooks->recipe) || config_has_key(hooks, hooks->waker.method)
            ? json_build("{sO sO}", "commands", json_object_get(hooks->profile, "commands"),
                         "configFlags", json_object_get(hooks->profile, "configFlags"))
            : NULL;
    const struct hooks_record record = {.recipe = hooks->recipe,
                                        .method = hooks->waker.method,
                                        .kept = hooks->sequence.kept,
                                        .expected = hooks->expected,
                                        .ranks = hooks->expected ? hooks->ranks : NULL,
                                        .config = config};

    return hooks->recipe ? hooks_record_write(&record, &hooks->record, error) : 0;
}

int source_hooks_prepare(struct source_hooks *hooks, struct error *error)
{
    const struct hooks_options *options = hooks->options;
    const struct waker_plan plan = {.options = options,
                                    .sequence = &hooks->sequence,
                                    .methods = json_object_get(hooks->recipe, "pause"),
                                    .canary = json_object_get(hooks->recipe, "canary"),
                                    .profile = hooks->profile,
                                    .ranks = hooks->ranks,
                                    .processes = &hooks->processes,
                                    .expected = hooks->expected,
                                    .lock = hooks->lock};
    /* The waker also reports HOOKS_AWAKE, so it exists before the caller hears of HOOKS_WARM. */
    int r = waker_start(&hooks->waker, &plan, error);

    if (r < 0)
        return r;
    if (options->on_stage)
        options->on_stage(options->context, HOOKS_WARM, 0, 0);
    r = interrupt_check(error);
    if (r == 0 && json_array_size(plan.methods) > 0) {
        phases_next(hooks->phases, "prepare");
        r = waker_prepare(&hooks->waker, error);
        if (r < 0)
            return error_wrap(error, r, "The workload could not be prepared");
    }
    if (r == 0 && json_array_size(plan.methods) == 0 && *json_member_text(hooks->recipe, "advice"))
        hook_sequence_note_unprepared(&hooks->sequence, NULL);
    if (r == 0)
        r = write_record(hooks, error);
    return r < 0 ? r : fault_point("hooks-prepared", error);
}

bool source_hooks_may_pause(const struct source_hooks *hooks)
{
    return json_array_size(json_object_get(hooks->recipe, "pause")) > 0;
}

json_t *source_hooks_record(const struct source_hooks *hooks)
{
    return hooks ? hooks->record : NULL;
}

void source_hooks_begin_wake(struct source_hooks *hooks)
{
    if (hooks)
        waker_begin_wake(&hooks->waker);
}

bool source_hooks_wake_has_begun(const struct source_hooks *hooks)
{
    return hooks && hooks->waker.wakes;
}

int source_hooks_wake(struct source_hooks *hooks, struct error *error)
{
    return hooks->waker.leaf.pid > 0 ? waker_finish(&hooks->waker, error) : 0;
}

void source_hooks_free(struct source_hooks *hooks)
{
    if (!hooks)
        return;
    waker_dismiss(&hooks->waker);
    hook_sequence_done(&hooks->sequence);
    process_tree_done(&hooks->processes);
    json_decref(hooks->profile);
    json_decref(hooks->recipe);
    json_decref(hooks->ranks);
    json_decref(hooks->expected);
    json_decref(hooks->record);
    free(hooks);
}

int source_hooks_recover(const struct hooks_options *options, pid_t pid, struct reporter *reporter,
                         struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    json_auto_t *profile = NULL, *recipe = NULL;
    CLEANUP(hook_sequence_done) struct hook_sequence sequence = {0};
    struct hook_target target;
    int r = find_profile_and_config(options, pid, reporter, &target, &profile, error);

    if (r < 0 || !profile)
        return r;
    recipe = profile_recipe(profile, &target, options->is_fresh);
    sequence = hook_sequence_new(options, pid, recipe, reporter);
    sequence.target.config = target.config;
    if (waker_recover(&sequence, json_object_get(recipe, "pause"), &failure) == 0)
        return 0;
    return error_set(error, "source-asleep", 0, "The source could not be woken: %s",
                     failure.message);
}
