/* SPDX-License-Identifier: Apache-2.0 */
/* An order to capture: saves the container, marks the snapshot as complete, removes older ones and
 * notifies the workload. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "data/format/layout.h"
#include "data/snapshot/snapshot.h"
#include "data/store/board.h"
#include "data/store/gc.h"
#include "data/store/store.h"
#include "operations/capture/capture.h"
#include "operations/restore/rehearsal.h"
#include "programs/agent/operations/notify.h"
#include "programs/agent/operations/operation.h"

/* The contents of the signal file and of checkpoint.done. `problem` NULL: success. */
static char *verdict_text(const struct operation *operation, const char *problem)
{
    const char *id = operation->order->id;
    CLEANUP(free_ptr)
    char *path = id ? text_format("%s/%s", operation->settings->base_path, id) : NULL;
    CLEANUP(free_ptr) char *date = clock_date();
    CLEANUP(free_ptr) char *valid = problem ? text_to_utf8(problem) : NULL;
    json_t *verdict =
        json_build("{ss* ss* ss sb ss*}", "checkpoint_id", id, "checkpoint_path", path, "timestamp",
                   date, "success", problem ? 0 : 1, "error", valid);
    char *text = json_dumps(verdict, JSON_INDENT(2));

    json_decref(verdict);
    return text;
}

/* Marks a snapshot as complete, so this comes last. */
static int write_done_file(const struct operation *operation, struct error *error)
{
    const char *id = operation->order->id;
    CLEANUP(free_ptr) char *text = verdict_text(operation, NULL);
    int r = fault_point("agent-done-file", error);

    if (r < 0)
        return r;
    r = board_put(&(struct board){operation->store, BOARD_SNAPSHOT, id}, SNAPSHOT_DONE, text);
    return r < 0 ? error_set(error, "snapshot-write", r, "Can't write '%s/%s/" SNAPSHOT_DONE "'",
                             store_name(operation->store), id)
                 : 0;
}

static void remove_older(struct operation *operation)
{
    struct gc_options options = {
        .id = operation->order->id, .by_count = true, .keep = operation->settings->keep_versions};
    struct gc_result result = GC_RESULT_INIT;
    struct error error = ERROR_INIT;

    if (operation->order->version || !options.keep)
        return;
    /* The capture has succeeded already, so a failure here is only a warning. */
    if (store_gc(operation->store, &options, &result, &error) < 0)
        operation_note(operation, "Older versions were not removed: %s", error.message);
    for (size_t i = 0; i < result.count; i++) {
        if (result.items[i].problem)
            operation_note(operation, "'%s' was not removed: %s", result.items[i].path,
                           result.items[i].problem);
    }
    if (gc_result_is_freed_later(&result))
        operation_note(operation, "%s", STORE_FREED_LATER_NOTE);
    gc_result_done(&result);
    error_done(&error);
}

/* Whether the requested version is already complete. If so, compares the container with its
 * source. */
static bool has_snapshot(struct operation *operation)
{
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    const struct order *order = operation->order;

    if (!order->version || store_list(operation->store, order->id, &list, NULL) < 0)
        return false;
    for (size_t i = 0; i < list.count; i++) {
        if (list.entries[i].state == SNAPSHOT_COMPLETE &&
            text_equal(list.entries[i].version, order->version)) {
            operation_compare_existing(operation, list.entries[i].container);
            return true;
        }
    }
    return false;
}

static void record_snapshot(json_t *result, const struct capture_result *captured)
{
    (void)json_object_set_new(result, "snapshot",
                              json_sprintf("%s@%s", captured->id, captured->version));
    (void)json_object_set_new(result, "path", json_string(captured->path));
    (void)json_object_set_new(result, "bytes", json_integer((json_int_t)captured->bytes));
    (void)json_object_set_new(result, "seconds", json_real(captured->seconds));
    (void)json_object_set_new(result, "frozen_seconds", json_real(captured->frozen_seconds));
    (void)json_object_set(result, "phases", captured->phases);
}

struct capture_request operation_capture_request(struct operation *operation, json_t *facts)
{
    const struct agent_settings *settings = operation->settings;
    struct group_member member = {.size = 0};
    bool in_group =
        operation->order->member && group_member_parse(operation->order->member, &member) == 0;

    return (struct capture_request){
        .store = operation->store,
        /* Never the store: pods can write to it, and the records of workloads in this directory
         * decide whose namespaces CRIU enters. */
        .state = settings->state_directory,
        .pid = operation->container.pid,
        .id = operation->order->id,
        .version = operation->order->version,
        .group = in_group ? operation->order->group : NULL,
        .member = member,
        .leave_running = true,
        .tcp = settings->tcp,
        .timeout_seconds = settings->checkpoint_timeout_sec,
        .ghost_limit = settings->ghost_limit,
        .compression = settings->compression,
        .exclusions = (const char *const *)settings->exclusions,
        .trust_container = settings->trust_containers,
        .rehearse = operation->order->rehearse ? restore_rehearse : NULL,
        .container = facts,
        .reporter = &operation->reporter,
    };
}

static int capture_container(struct operation *operation, struct error *error)
{
    json_t *facts = container_facts(&operation->container);
    struct capture_request request = operation_capture_request(operation, facts);
    struct capture_result result = {0};
    int r;

    /* The agent's pod has another host name than its node. */
    (void)json_object_set_new(facts, "node", json_string(operation->settings->node));
    r = operation_record_template(operation, facts, error);
    if (r == 0)
        r = capture_run(&request, &result, error);
    /* A waiting client may be a part of the workload, so this is the last resort. */
    if (error_is(error, "tcp-backlog") && operation->settings->skip_in_flight && !request.group) {
        error_done(error);
        request.skip_in_flight = true;
        r = capture_run(&request, &result, error);
    }
    json_decref(facts);
    if (r < 0)
        return r;
    record_snapshot(operation->result, &result);
    capture_result_done(&result);
    return 0;
}

static int make_snapshot(struct operation *operation, struct error *error)
{
    int r = operation_open_store(operation, error);

    if (r < 0)
        return r;
    if (has_snapshot(operation)) {
        (void)json_object_set_new(operation->result, "already", json_true());
        (void)json_object_set_new(
            operation->result, "snapshot",
            json_sprintf("%s@%s", operation->order->id, operation->order->version));
        /* An earlier attempt may have ended between the snapshot and this file. */
        return write_done_file(operation, error);
    }
    r = capture_container(operation, error);
    if (r == 0)
        r = write_done_file(operation, error);
    if (r == 0)
        remove_older(operation);
    return r;
}

static void write_signal_file(struct operation *operation, const struct error *failure)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct error error = ERROR_INIT;

    if (!operation->order->signal_file)
        return;
    text = verdict_text(operation, failure ? failure->message : NULL);
    /* In the standalone protocol, the workload waits for this file. The operation writes it, so
     * that it arrives even if the agent has ended. */
    if (notify_file(&operation->container, operation->order->signal_file, text, &error) < 0)
        operation_note(operation, "Could not notify the workload: %s", error.message);
    error_done(&error);
}

int operation_capture(struct operation *operation, struct error *error)
{
    struct error failure = ERROR_INIT;
    int r = operation_find_container(operation, error);

    if (r == 0)
        r = operation_check_pod(operation, error);
    if (r < 0)
        return r;
    r = operation_check_request(operation, &failure);
    if (r == 0)
        r = make_snapshot(operation, &failure);
    /* If another attempt follows, the workload must keep waiting. */
    if (r == 0 || operation_is_final(operation, &failure))
        write_signal_file(operation, r < 0 ? &failure : NULL);
    if (r < 0)
        error_move(error, &failure);
    return r;
}

/* Writes the signal file for an operation that was killed before it did so. */
static int write_late_signal_file(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    const char *problem = order->problem ? order->problem : "The reason is not known";
    CLEANUP(free_ptr) char *text = verdict_text(operation, order->success ? NULL : problem);

    return notify_file(&operation->container, order->signal_file, text, error);
}

int operation_notify(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    int r = operation_find_container(operation, error);

    if (r == 0)
        r = operation_check_pod(operation, error);
    if (r < 0)
        return r;
    if (order->of_restore)
        return operation_notify_restore(operation, error);
    if (order->signal_file)
        return write_late_signal_file(operation, error);
    if (order->kill) {
        (void)json_object_set_new(operation->result, "ended", json_true());
        return notify_signal(&operation->container, SIGKILL, error);
    }
    if (order->control && order->success)
        r = notify_sentinel(&operation->container, order->control, SENTINEL_CAPTURED, "done\n",
                            error);
    if (r == 0 && order->signals && order->success)
        r = notify_signal(&operation->container, SIGUSR1, error);
    return r;
}
