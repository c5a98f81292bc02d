/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/source.h"

#include "base/basic/fault.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "operations/hooks/canary.h"
#include "operations/hooks/record.h"
#include "operations/hooks/waker.h"

struct source_hooks {
    const struct hooks_options *options;
    pid_t pid;
    int lock;
    struct phases *phases;
    json_t *recipe;   /* NULL: no profile applies */
    json_t *expected; /* from the canary, or NULL */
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

int hooks_find_profile(const struct hooks_options *options, pid_t pid,
                       struct hook_target *ret_target, json_t **ret_profile, struct error *error)
{
    const struct hook_target target = {
        .pid = pid, .arguments = options->arguments, .environment = options->environment};
    json_auto_t *commands = hook_target_commands(&target);

    *ret_target = target;
    return profile_find(&options->engine, commands, ret_profile, error);
}

static int check_engine_arguments(const struct hooks_options *options, pid_t pid,
                                  struct error *error)
{
    json_auto_t *profile = NULL;
    struct hook_target target;
    int r = hooks_find_profile(options, pid, &target, &profile, error);

    return r < 0 ? r : profile_check_arguments(profile, &target, error);
}

/* `*ret_recipe` is a new reference, or NULL if no profile applies. */
static int find_recipe(const struct hooks_options *options, pid_t pid, json_t **ret_recipe,
                       struct error *error)
{
    json_auto_t *profile = NULL;
    struct hook_target target;
    int r = hooks_find_profile(options, pid, &target, &profile, error);

    if (r == 0)
        *ret_recipe = profile ? profile_recipe(profile, &target, options->is_fresh) : NULL;
    return r;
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
    int r = find_recipe(options, hooks->pid, &hooks->recipe, error);

    if (r == 0)
        r = check_engine_arguments(options, hooks->pid, error);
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
    hooks->sequence.target.waits = options->notes_waits ? hooks->phases->reporter : NULL;
    r = run_hook(hooks, "ready", "ready", error);
    hooks->sequence.target.waits = NULL;
    if (r < 0)
        return error_wrap(error, r, "The workload did not get ready");
    /* Only an engine that runs shows the arguments that a script has given it. */
    return check_engine_arguments(options, hooks->pid, error);
}

int source_hooks_warm_up(struct source_hooks *hooks, struct error *error)
{
    int r = run_hook(hooks, "warmUp", "warm up", error);

    return r < 0 ? error_wrap(error, r, "The warm-up failed") : fault_point("hooks-warm", error);
}

static const json_t *canary_request(const struct source_hooks *hooks)
{
    return json_object_get(json_object_get(hooks->recipe, "canary"), "request");
}

/* An engine that serves another kind of model has no route for the canary, or refuses it. One
 * that does not answer at all is never saved. */
static int explain_canary_failure(const struct source_hooks *hooks, int result,
                                  struct error *failure, struct error *error)
{
    const json_t *request = canary_request(hooks);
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
        return error_set(error, "canary-failed", 0, "The source did not answer the canary: %s",
                         failure->message);
    error_move(error, failure);
    return result;
}

/* A misspelled pointer would weaken the check unnoticed. */
static void note_missing_values(const struct source_hooks *hooks, json_t *answer)
{
    static const char *const lists[] = {"equal", "near"};

    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        const json_t *list = json_object_get(json_object_get(hooks->recipe, "canary"), lists[i]);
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

int source_hooks_ask_canary(struct source_hooks *hooks, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    const json_t *request = canary_request(hooks);
    json_auto_t *first = NULL, *second = NULL;
    int r;

    if (!request || hooks->options->skip_canary)
        return 0;
    phases_next(hooks->phases, "canary");
    r = hook_sequence_ask(&hooks->sequence, request, &first, &failure);
    if (r == 0)
        r = hook_sequence_ask(&hooks->sequence, request, &second, &failure);
    if (r < 0)
        return explain_canary_failure(hooks, r, &failure, error);
    r = canary_expect(json_object_get(hooks->recipe, "canary"), first, second, &hooks->expected,
                      error);
    if (r < 0)
        return r;
    note_missing_values(hooks, second);
    if (!json_is_true(json_object_get(hooks->expected, "exact")))
        reporter_note(hooks->phases->reporter,
                      "The engine gave two different answers to the canary, so copies only have to "
                      "answer in the same form [canary-weak]");
    return 0;
}

static int write_record(struct source_hooks *hooks, struct error *error)
{
    const struct hooks_record record = {.recipe = hooks->recipe,
                                        .method = hooks->waker.method,
                                        .kept = hooks->sequence.kept,
                                        .expected = hooks->expected};

    return hooks->recipe ? hooks_record_write(&record, &hooks->record, error) : 0;
}

int source_hooks_prepare(struct source_hooks *hooks, struct error *error)
{
    const struct hooks_options *options = hooks->options;
    const struct waker_plan plan = {.options = options,
                                    .sequence = &hooks->sequence,
                                    .methods = json_object_get(hooks->recipe, "pause"),
                                    .canary = json_object_get(hooks->recipe, "canary"),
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
    json_decref(hooks->recipe);
    json_decref(hooks->expected);
    json_decref(hooks->record);
    free(hooks);
}

int source_hooks_recover(const struct hooks_options *options, pid_t pid, struct reporter *reporter,
                         struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    json_auto_t *recipe = NULL;
    CLEANUP(hook_sequence_done) struct hook_sequence sequence = {0};
    int r = find_recipe(options, pid, &recipe, error);

    if (r < 0)
        return r;
    sequence = hook_sequence_new(options, pid, recipe, reporter);
    if (waker_recover(&sequence, json_object_get(recipe, "pause"), &failure) == 0)
        return 0;
    return error_set(error, "source-asleep", 0, "The source could not be woken: %s",
                     failure.message);
}
