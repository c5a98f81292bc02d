/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An order to capture with `starts_source`: starts the command of a container that waits, and saves
 * it before it gets requests. Whatever fails, the program runs afterwards, or is ended for a new
 * start. The order is repeated after a killed operation, so each step first looks how far the
 * container is.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/proc/security-module.h"
#include "base/protocol/vocabulary.h"
#include "host/engine/unsupported.h"
#include "kube/auto/messages.h"
#include "kube/client/object.h"
#include "kube/pods/container-choice.h"
#include "kube/pods/gate.h"
#include "operations/hooks/source.h"
#include "programs/agent/operations/answer.h"
#include "programs/agent/operations/gate.h"
#include "programs/agent/operations/notify.h"
#include "programs/agent/operations/operation.h"
#include "programs/agent/operations/recorder.h"
#include "programs/agent/operations/sidecars.h"
#include "programs/agent/operations/waiting.h"

enum {
    LOOK_MSEC = 50,
    ACCEPT_SECONDS = 10,        /* for the entry point, which looks ten times a second */
    SAVE_SECONDS = 300,         /* of the time that the startup probe allows */
    START_MOST_SECONDS = 86400, /* if that time has no limit */
    WARM_SECONDS = 300,         /* after the container's own probe has shown that it can serve */
};

/* Returns the variables of the profile as lines. Without a profile, only the container's own probe
 * shows when its program has started. */
static int plan_source(struct operation *operation, char **ret_variables, struct error *error)
{
    const char *kind = gate_probe_kind(operation), *name;
    json_auto_t *commands = json_build("[O]", operation->arguments), *profile = NULL;
    char *lines = NULL;
    json_t *variables, *value;
    int r;

    if (!kind)
        return error_set(error, "source-no-gate", 0,
                         "The startup probe of container '%s' would not keep requests away",
                         operation->order->container);
    r = profile_find(&operation->engine.choice, commands, &profile, error);
    if (r == 0)
        r = profile_check_gated(profile, error);
    if (r < 0)
        return r;
    if (!profile && text_equal(kind, "none"))
        return error_set(error, "source-no-probe", 0,
                         "Container '%s' has neither a known engine nor a probe that shows when "
                         "it has started",
                         operation->order->container);
    if (profile_remembers_gpus(profile) &&
        container_asks_for_gpus(operation_pod_container(operation)))
        return error_set(error, "engine-unsupported", 0,
                         "%s remembers which GPUs it has found, and other pods get other GPUs",
                         profile_name(profile));
    variables = profile ? (json_t *)(uintptr_t)profile_variables(profile) : NULL;
    lines = text_copy("");
    json_object_foreach(variables, name, value)
    {
        CLEANUP(free_ptr) char *before = lines;

        lines = text_format("%s%s=%s\n", before, name, json_string_value(value));
        if (strchr(lines + strlen(before), '\n')[1] != 0) {
            free(lines);
            return error_set(error, "profile-invalid", 0, "A variable has several lines");
        }
    }
    *ret_variables = lines;
    return 0;
}

static int check_source_runs(const struct operation *operation, struct error *error)
{
    const struct container *container = &operation->container;

    if (process_alive_since(container->pid, container->start_time) &&
        !process_is_ending(container->pid))
        return 0;
    return error_set(error, "source-ended", ESRCH, "Container '%s' ended before it was saved",
                     operation->order->container);
}

static int pause_while_source_runs(const struct operation *operation, struct error *error)
{
    int r = check_source_runs(operation, error);

    if (r == 0)
        clock_sleep_msec(LOOK_MSEC);
    return r < 0 ? r : interrupt_check(error);
}

/* Returns when the entry point has executed the command, as a source or not. */
static int await_command(const struct operation *operation, struct error *error)
{
    uint64_t start = clock_now_usec();
    int r = 0;

    while (r == 0) {
        pid_t restored;
        enum target_use use = target_read_use(&operation->container, &restored);

        if (use != TARGET_WAITS && use != TARGET_ALONE)
            return 0;
        if (clock_seconds_since(start) >= ACCEPT_SECONDS &&
            !gate_has_sentinel(operation, SENTINEL_SOURCE))
            return error_set(error, "entrypoint-old", 0,
                             "The entry point of container '%s' does not start it as a source",
                             operation->order->container);
        r = pause_while_source_runs(operation, error);
    }
    return r;
}

static int start_command(struct operation *operation, struct error *error)
{
    CLEANUP(free_ptr) char *variables = NULL;
    CLEANUP(free_ptr) char *label = security_label_read(operation->container.pid);
    /* A snapshot is for nodes like this one, so it is of no use if this one can't restore it. */
    int r = selinux_check_restore(label, error);

    if (r == 0)
        r = plan_source(operation, &variables, error);
    if (r == 0)
        r = answer_remove_earlier(operation, error);
    if (r < 0)
        return r;
    sidecars_close_source(operation);
    return notify_sentinel(&operation->container, operation->order->control, SENTINEL_START_SOURCE,
                           variables, error);
}

/* An earlier operation and its waker were killed between prepare and wake. */
static int wake_abandoned_source(struct operation *operation, struct error *error)
{
    const struct capture_request request = operation_capture_request(operation, NULL);
    int r = source_hooks_recover(&request.hooks, request.pid, request.reporter, error);

    return r < 0 ? r
                 : notify_remove_sentinel(&operation->container, operation->order->control,
                                          SENTINEL_UNFIT, error);
}

static int check_source_is_fresh(struct operation *operation, struct error *error)
{
    pid_t restored;
    int r = 0;

    if (!gate_has_sentinel(operation, SENTINEL_SOURCE)) {
        enum target_use use = target_read_use(&operation->container, &restored);

        r = check_source_runs(operation, error); /* the files of an ended one can't be reached */
        return r < 0 ? r : operation_report_started(operation, use, error);
    }
    if (gate_has_sentinel(operation, SENTINEL_UNFIT))
        r = wake_abandoned_source(operation, error);
    if (r == 0 && gate_has_sentinel(operation, SENTINEL_RELEASED))
        return error_set(error, "source-served", 0,
                         "Container '%s' may have had requests since an operation was killed",
                         operation->order->container);
    return r;
}

/* The kubelet kills a container whose gate stays closed for too long. It probes once a second. */
static int64_t seconds_left_for_start(const struct operation *operation)
{
    int64_t allowed =
        kube_number(operation_pod_container(operation), "startupProbe", "failureThreshold");
    int64_t started = process_start_date(operation->container.start_time) / 1000000000;

    allowed -= allowed / 2 < SAVE_SECONDS ? allowed / 2 : SAVE_SECONDS;
    return (allowed < START_MOST_SECONDS ? allowed : START_MOST_SECONDS) - (time(NULL) - started);
}

static int report_late_source(const struct operation *operation, const char *what,
                              struct error *error)
{
    return error_set(error, "source-not-ready", ETIMEDOUT,
                     "Container '%s' has not passed %s in time", operation->order->container, what);
}

static int await_own_probe(struct operation *operation, struct error *error)
{
    int r = 0;

    while (r == 0 && !gate_has_sentinel(operation, SENTINEL_STARTED) &&
           !sidecars_block_probe(operation))
        r = seconds_left_for_start(operation) > 0
                ? pause_while_source_runs(operation, error)
                : report_late_source(operation, "its own probe", error);
    if (r == 0)
        sidecars_close_source(operation);
    return r;
}

/* A profile that does not fit must not keep requests from a program that works. Without a probe of
 * its own, the program may still have to load its model. The limit ends at HOOKS_WARM. */
static int save_when_warm(struct operation *operation, struct error *error)
{
    int64_t most = text_equal(gate_probe_kind(operation), "none") ? GATE_SECONDS : WARM_SECONDS;
    int64_t seconds = seconds_left_for_start(operation);
    int r;

    if (seconds > most)
        seconds = most;
    interrupt_set_timeout(seconds > 0 ? (unsigned)seconds : 1);
    r = operation_save(operation, error);
    interrupt_set_timeout(0);
    return error_is(error, "restore-timeout")
               ? report_late_source(operation, "the hooks `ready` and `warmUp`", error)
               : r;
}

static int start_and_save(struct operation *operation, struct error *error)
{
    CLEANUP(source_recorder_done) struct source_recorder recorder;
    pid_t restored;
    int r = operation_check_request(operation, error);

    source_recorder_init(&recorder, operation);
    if (r == 0)
        r = operation_read_engine(operation, error);
    if (r == 0)
        r = gate_close(operation, error);
    if (r == 0)
        r = fault_point("agent-source-waits", error);
    if (r == 0)
        sidecars_begin(operation);
    if (r == 0 && target_read_use(&operation->container, &restored) == TARGET_WAITS) {
        source_recorder_start(&recorder);
        r = start_command(operation, error);
    }
    if (r == 0)
        r = await_command(operation, error);
    if (r == 0)
        r = check_source_is_fresh(operation, error);
    if (r == 0)
        r = await_own_probe(operation, error);
    return r < 0 ? r : save_when_warm(operation, error);
}

/* The gate stays closed for good. A new container serves sooner than its probe would end this one.
 */
static void end_lost_source(struct operation *operation, const struct error *failure)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (is_lost_source(failure->code) && gate_has_sentinel(operation, SENTINEL_UNFIT) &&
        notify_signal(&operation->container, SIGKILL, &error) < 0)
        operation_note(operation, "Could not end the container: %s", error.message);
}

int operation_start_source(struct operation *operation, struct error *error)
{
    struct error failure = ERROR_INIT;
    pid_t restored;
    int r = operation_await_container(operation, error);

    if (r == 0)
        r = operation_check_pod(operation, error);
    if (r < 0)
        return r;
    if (target_await_use(&operation->container, &restored) == TARGET_UNDECIDED)
        return operation_report_undecided(operation, error);
    r = start_and_save(operation, &failure);
    end_lost_source(operation, &failure);
    close_fd(&operation->gate_lock);
    sidecars_end(operation);
    if (r < 0 && operation_is_final(operation, &failure) &&
        target_read_use(&operation->container, &restored) == TARGET_WAITS)
        answer_failure(operation, &failure);
    if (r < 0)
        error_move(error, &failure);
    return r;
}
