/* SPDX-License-Identifier: Apache-2.0 */
/* A whole checkpoint: the hooks that prepare its source, its attempts, and the wake. */
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/format/layout.h"
#include "data/store/store.h"
#include "operations/capture/services.h"
#include "operations/capture/steps.h"

enum {
    CAPTURE_ATTEMPTS = 5,
    ATTEMPTS_AMONG_PROBES = 20,
    ATTEMPTS_AMONG_ENDINGS = 15, /* on a busy machine, processes take long to end */
    BACKLOGS_BEFORE_SKIP = 2,
    RETRY_PAUSE_MSEC = 20,
};

static bool needs_hooks(const struct capture_request *request)
{
    const struct hooks_options *options = &request->hooks;

    return !request->group && (hooks_are_chosen(options) || options->on_stage);
}

/* An engine may need minutes to get ready, so what is wrong already is reported first. */
static int claim_source(const struct capture_request *request, struct capture_series *series,
                        struct error *error)
{
    CLEANUP(capture_source_done) struct capture_source source = CAPTURE_SOURCE_INIT;
    int r = request->id ? snapshot_id_check(request->id, error) : 0;

    if (r == 0)
        r = engine_choice_check(&request->hooks.engine, error);
    if (r == 0)
        r = capture_source_find(request, &source, error);
    if (r == 0)
        r = capture_source_lock(&source, false, error);
    if (r == 0)
        r = capture_source_update_tree(&source, error);
    if (r == 0)
        r = capture_source_check_suspended(request->state, &source, error);
    if (r < 0)
        return r;
    series->root = source.root;
    series->lock = steal_fd(&source.lock);
    series->hooks = source_hooks_new(&request->hooks, series->root, series->lock, &series->phases);
    return 0;
}

/* The steps before the first attempt. Until the last one, the source serves as before. */
static int run_hooks_of_source(const struct capture_request *request, struct capture_series *series,
                               struct error *error)
{
    int r = claim_source(request, series, error);

    if (r == 0)
        r = source_hooks_await_ready(series->hooks, error);
    if (r == 0)
        r = source_hooks_warm_up(series->hooks, error);
    if (r == 0)
        r = capture_check_lasting_refusals(request, error);
    if (r == 0)
        r = source_hooks_ask_canary(series->hooks, error);
    /* Only now, because a program may connect at its first request. */
    if (r == 0)
        r = capture_find_services(request, error);
    /* An engine takes as much again when it wakes, without looking at what is free. */
    if (r == 0 && source_hooks_may_pause(series->hooks)) {
        series->awake_free_memory = memory_left_to_self();
        r = capture_gpus_measure(series->root, &series->awake_memory, error);
    }
    if (r == 0)
        r = source_hooks_prepare(series->hooks, error);
    if (r == 0)
        phases_end(&series->phases);
    if (series->hooks && request->name && error_is(error, "process-gone")) {
        CLEANUP(free_ptr) char *cause = text_copy(error->message);

        return error_set(error, "workload-ended", 0,
                         "The workload '%s' ended before it was saved: %s", request->name, cause);
    }
    return r;
}

/* Tries again after a transient failure, such as a process that started or ended at the wrong time
 * (capture_may_repeat()). The source runs between the attempts, and stays prepared. */
static int run_attempts(const struct capture_request *given, struct capture_series *series,
                        struct capture_result *ret_result, struct error *error)
{
    struct capture_request request = *given;
    unsigned backlogs = 0;

    for (unsigned attempt = 1;; attempt++) {
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        bool retry = false;
        int r;

        series->may_repeat = attempt < CAPTURE_ATTEMPTS;
        series->may_repeat_for_probes = series->hooks && attempt < ATTEMPTS_AMONG_PROBES;
        series->may_repeat_for_endings = !request.group && attempt < ATTEMPTS_AMONG_ENDINGS;
        r = capture_once(&request, series, ret_result, &retry, &failure);
        if (!retry) {
            error_move(r < 0 ? error : NULL, &failure);
            return r;
        }
        series->has_lost_bytes |= capture_has_lost_bytes(&failure);
        series->expects_connections =
            error_is(&failure, "tcp-busy") || (series->hooks && series->expects_connections);
        /* Probes keep connecting to an engine, which may accept none while it is prepared. A
         * waiting client may be a part of the workload, so this is the last resort. */
        if (series->hooks && error_is(&failure, "tcp-backlog") &&
            ++backlogs == BACKLOGS_BEFORE_SKIP)
            request.skip_in_flight = true;
        clock_sleep_msec(RETRY_PAUSE_MSEC);
    }
}

static int wake_after_success(struct capture_series *series, struct capture_result *result,
                              struct error *error)
{
    int r;

    json_decref(series->phases.list);
    series->phases.list = json_incref(result->phases);
    phases_next(&series->phases, "wake source");
    r = source_hooks_wake(series->hooks, error);
    if (r < 0)
        return error_wrap(error, r, "The snapshot %s@%s is complete", result->id, result->version);
    phases_end(&series->phases);
    result->seconds = phases_seconds(&series->phases);
    return 0;
}

/* A source that stays asleep or answers wrongly matters more than the failure of its checkpoint. */
static int wake_after_failure(struct capture_series *series, int result, struct error *failure)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    CLEANUP(free_ptr) char *cause = text_copy(failure->message);

    if (source_hooks_wake(series->hooks, &problem) == 0 || error_is(&problem, "process-gone"))
        return result;
    return error_set(failure, problem.code, 0, "%s. The checkpoint had failed before: %s [%s]",
                     problem.message, cause, failure->code);
}

static void capture_series_done(struct capture_series *series)
{
    source_hooks_free(series->hooks);
    json_decref(series->awake_memory);
    close_fd(&series->lock);
    phases_done(&series->phases);
}

int capture_run(const struct capture_request *request, struct capture_result *ret_result,
                struct error *error)
{
    CLEANUP(capture_series_done) struct capture_series series = {.lock = -1};
    struct capture_result result = {0};
    struct error failure = ERROR_INIT;
    int r = 0;

    phases_begin(&series.phases, request->reporter);
    if (request->group && hooks_are_chosen(&request->hooks))
        r = error_set(&failure, "hooks-group", EOPNOTSUPP,
                      "A member of a group can't be saved with an engine or a profile");
    else if (needs_hooks(request))
        r = run_hooks_of_source(request, &series, &failure);
    else if (!request->group && request->hooks.engine.finds_workers)
        r = hooks_check_engine(&request->hooks, request->pid, &failure);
    if (r == 0)
        r = run_attempts(request, &series, &result, &failure);
    if (series.hooks && r < 0)
        r = wake_after_failure(&series, r, &failure);
    else if (series.hooks && request->leave_running)
        r = wake_after_success(&series, &result, &failure);
    cache_report(store_cache(request->store), request->reporter);
    if (r < 0) {
        capture_result_done(&result);
        error_move(error, &failure);
        return r;
    }
    *ret_result = result;
    return 0;
}

void capture_result_done(struct capture_result *result)
{
    free(result->id);
    free(result->version);
    free(result->path);
    json_decref(result->phases);
    *result = (struct capture_result){0};
}
