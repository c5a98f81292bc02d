/* SPDX-License-Identifier: Apache-2.0 */
/* An order to capture: saves the container, marks the snapshot as complete, removes older ones and
 * notifies the workload. */
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/types.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/sockets.h"
#include "base/protocol/vocabulary.h"
#include "data/format/layout.h"
#include "data/snapshot/snapshot.h"
#include "data/store/board.h"
#include "data/store/gc.h"
#include "data/store/store.h"
#include "kube/auto/messages.h"
#include "kube/client/object.h"
#include "operations/capture/capture.h"
#include "operations/restore/rehearsal.h"
#include "programs/agent/operations/gate.h"
#include "programs/agent/operations/notify.h"
#include "programs/agent/operations/operation.h"
#include "programs/agent/operations/sidecars.h"
#include "programs/agent/process/slots.h"

enum { PROBE_ATTEMPTS = 4, PROBE_PAUSE_MSEC = 300 };

/* The contents of the signal file and of checkpoint.done. `problem` NULL: success. */
static char *verdict_text(const struct operation *operation, const char *problem)
{
    const char *id = operation->order->id;
    const char *namespace = operation->container.pod_namespace;
    CLEANUP(free_ptr)
    char *store = operation->settings->storage_type == STORAGE_PVC
                      ? text_copy(operation->settings->base_path) /* where a pod mounts it */
                      : agent_settings_store(operation->settings, namespace);
    CLEANUP(free_ptr) char *path = id ? text_format("%s/%s", store, id) : NULL;
    CLEANUP(free_ptr) char *date = clock_date();
    CLEANUP(free_ptr) char *valid = problem ? text_to_utf8(problem) : NULL;
    json_auto_t *verdict =
        json_build("{ss* ss* ss sb ss*}", "checkpoint_id", id, "checkpoint_path", path, "timestamp",
                   date, "success", problem ? 0 : 1, "error", valid);

    return json_dumps(verdict, JSON_INDENT(2));
}

/* Marks a snapshot as complete, so this comes last. Only pods that mount the store look for it. */
static int write_done_file(const struct operation *operation, struct error *error)
{
    const char *id = operation->order->id;
    CLEANUP(free_ptr) char *text = verdict_text(operation, NULL);
    int r = fault_point("agent-done-file", error);

    if (r < 0 || !store_directory(operation->store))
        return r;
    r = board_put(&(struct board){operation->store, BOARD_SNAPSHOT, id}, SNAPSHOT_DONE, text);
    return r < 0 ? error_set(error, "snapshot-write", r, "Can't write '%s/%s/" SNAPSHOT_DONE "'",
                             store_name(operation->store), id)
                 : 0;
}

static void remove_older(struct operation *operation)
{
    /* The label saves again only if the earlier version is of no use. */
    struct gc_options options = {
        .id = operation->order->id,
        .by_count = true,
        .with_damaged = operation->order->starts_source,
        .keep = operation->order->starts_source ? 1 : operation->settings->keep_versions};
    struct gc_result result = GC_RESULT_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;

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
    /* With the label this is routine, and the operator has the objects removed. */
    if (gc_result_is_freed_later(&result) && !operation->order->starts_source)
        operation_note(operation, "%s", STORE_FREED_LATER_NOTE);
    gc_result_done(&result);
}

/* Returns 1 if the requested version is already complete, and compares the container with its
 * source then. An object store that can't be listed is not worth freezing the container. */
static int find_existing_snapshot(struct operation *operation, struct error *error)
{
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    const struct order *order = operation->order;
    bool remote = !store_directory(operation->store);
    int r =
        order->version ? store_list(operation->store, order->id, &list, remote ? error : NULL) : 0;

    if (r < 0)
        return remote ? r : 0;
    for (size_t i = 0; i < list.count; i++) {
        if (list.entries[i].state == SNAPSHOT_COMPLETE &&
            text_equal(list.entries[i].version, order->version)) {
            operation_compare_existing(operation, list.entries[i].container);
            return 1;
        }
    }
    return 0;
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

static void on_source_stage(void *context, enum hooks_stage stage, pid_t pid, pid_t inner_pid)
{
    struct operation *operation = context;
    json_auto_t *message = json_build("{ss}", "stage", "saving");

    (void)pid;
    (void)inner_pid;
    if (stage == HOOKS_READY)
        sidecars_set_ready(operation);
    if (stage == HOOKS_WAKING)
        gate_mark_waking(operation);
    if (stage == HOOKS_AWAKE)
        gate_release(operation);
    if (stage != HOOKS_WARM)
        return;
    interrupt_set_timeout(0); /* of operation_start_source() */
    operation_send_progress(operation, message);
    capture_slot_await(operation->settings);
    gate_mark_unfit(operation);
}

int operation_read_engine(struct operation *operation, struct error *error)
{
    int r;

    if (!operation->pod)
        return 0;
    r = pod_engine_read(operation->pod, &operation->engine, error);
    return r < 0 ? r
                 : pod_models_parse(kube_annotation(operation->pod, ANNOTATION_MODEL),
                                    &operation->models, error);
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
        .refuses_services =
            operation->order->starts_source &&
            !text_equal(kube_annotation(operation->pod, ANNOTATION_RECONNECTS), "true"),
        .tcp = settings->tcp,
        .timeout_seconds = settings->checkpoint_timeout_sec,
        .ghost_limit = settings->ghost_limit,
        .compression = settings->compression,
        .exclusions = (const char *const *)settings->exclusions,
        .models = operation->models.paths[0] ? (const char *const *)operation->models.paths : NULL,
        .reads = operation->reads,
        .skip_engine_model = operation->models.none,
        /* A new container would lack a model that this one has downloaded. */
        .models_before_usec = (uint64_t)operation_started_usec(operation),
        .trust_container = settings->trust_containers,
        .rehearse = operation->order->rehearse ? restore_rehearse : NULL,
        .container = facts,
        .hooks = {.engine = operation->engine.choice,
                  .arguments = operation->arguments,
                  .environment = kube_get(operation->container.spec, "process", "env"),
                  .is_fresh = operation->order->waits_for_ready,
                  .awaits_idle =
                      operation->order->starts_source && !operation->engine.choice.profile,
                  .is_gated = operation->gate_lock >= 0,
                  .on_stage = operation->order->waits_for_ready ? on_source_stage : NULL,
                  .context = operation,
                  .kept_fd = operation->gate_lock < 0 ? NULL : &operation->gate_lock},
        .reporter = &operation->reporter,
    };
}

/* Whether a probe of this container of a pod (may be NULL) makes TCP connections. */
static bool probes_connect(const json_t *container)
{
    static const char *const names[] = {"startupProbe", "readinessProbe", "livenessProbe"};

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const json_t *probe = json_object_get(container, names[i]);

        if (kube_get(probe, "httpGet") || kube_get(probe, "tcpSocket") || kube_get(probe, "grpc"))
            return true;
    }
    return false;
}

/* Whether a connection waits to be accepted whose client is open in the network namespace of this
 * process, so that it is not the kubelet's. True if that is not known. */
static bool probes_has_inner_client(pid_t pid)
{
    CLEANUP(socket_table_done) struct socket_table table = SOCKET_TABLE_INIT;

    if (socket_table_read(pid, &table, NULL) < 0)
        return true;
    for (size_t i = 0; i < table.count; i++) {
        const struct socket_entry *entry = &table.entries[i], *client;

        if (entry->family == AF_UNIX || entry->inode != 0 || entry->state != SOCKET_ESTABLISHED)
            continue;
        client = socket_table_tcp_peer(&table, entry);
        if (client && client->inode != 0)
            return true;
    }
    return false;
}

/* Whether a waiting connection is left out. Its client may be a part of the workload, but one that
 * is outside can be a probe, which must not fail the checkpoint. */
static bool may_skip_in_flight(const struct operation *operation)
{
    return !operation->order->member &&
           (operation->settings->skip_in_flight ||
            ((probes_connect(operation_pod_container(operation)) || gate_probe_kind(operation)) &&
             !probes_has_inner_client(operation->container.pid)));
}

/* With a TCP policy that refuses, the connection of a probe is gone a moment later. */
static bool may_be_probe_connection(const struct operation *operation, const struct error *error)
{
    return error_is(error, "tcp-outside") && !operation->order->member &&
           probes_connect(operation_pod_container(operation));
}

static int capture_despite_probes(struct operation *operation, struct capture_request *request,
                                  struct capture_result *ret_result, struct error *error)
{
    /* With stages, capture_run() does all this itself. The source may get requests after it. */
    unsigned attempts = request->hooks.on_stage ? 1 : PROBE_ATTEMPTS;

    for (;;) {
        int r = capture_run(request, ret_result, error);

        if (r == 0 || --attempts == 0)
            return r;
        if (error_is(error, "tcp-backlog") && !request->skip_in_flight &&
            may_skip_in_flight(operation))
            request->skip_in_flight = true;
        else if (may_be_probe_connection(operation, error))
            clock_sleep_msec(PROBE_PAUSE_MSEC);
        else
            return r;
        error_done(error);
    }
}

/* The operator remembers the numbers of versions that have left the store. */
static void skip_used_versions(const struct operation *operation)
{
    struct auto_answer answer;

    if (operation->order->starts_source &&
        auto_answer_parse(kube_annotation(operation->pod, ANNOTATION_AUTO_ANSWER),
                          kube_uid(operation->pod), &answer) &&
        answer.action == AUTO_SAVE && answer.version > 0)
        store_skip_versions(operation->store, answer.version - 1);
}

static int capture_container(struct operation *operation, struct error *error)
{
    json_t *facts = container_facts(&operation->container);
    struct capture_request request = operation_capture_request(operation, facts);
    struct capture_result result = {0};
    int r;

    skip_used_versions(operation);
    /* A restored program has the arguments and variables of its own source. */
    if (operation_runs_copy(operation))
        request.hooks.arguments = request.hooks.environment = NULL;
    /* The agent's pod has another host name than its node. */
    (void)json_object_set_new(facts, "node", json_string(operation->settings->node));
    r = operation_record_template(operation, facts, error);
    if (r == 0)
        r = capture_despite_probes(operation, &request, &result, error);
    json_decref(facts);
    if (r < 0)
        return r;
    record_snapshot(operation->result, &result);
    capture_result_done(&result);
    return 0;
}

/* The operator passes the digest on to later pods. Opening the snapshot also brings its manifest
 * and its table into the cache, which has only got the packs. */
static void record_digest(struct operation *operation)
{
    const char *reference = json_string_value(json_object_get(operation->result, "snapshot"));
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (!operation->order->starts_source || store_directory(operation->store))
        return;
    if (snapshot_open(operation->store, reference, SNAPSHOT_PREFETCH, &snapshot, &error) < 0)
        operation_note(operation, "Nodes can't restore this version without the store: %s [%s]",
                       error.message, error.code);
    else
        (void)json_object_set_new(operation->result, "digest",
                                  json_string(snapshot_cache_document(snapshot).text));
}

int operation_save(struct operation *operation, struct error *error)
{
    int r = operation_open_store(operation, error);

    if (r == 0)
        r = find_existing_snapshot(operation, error);
    if (r == 0)
        r = store_check_keys(operation->store, error);
    if (r < 0)
        return r;
    if (r > 0) {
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
    if (r < 0)
        return r;
    record_digest(operation);
    remove_older(operation);
    return 0;
}

static void write_signal_file(struct operation *operation, const struct error *failure)
{
    CLEANUP(free_ptr) char *text = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (!operation->order->signal_file)
        return;
    text = verdict_text(operation, failure ? failure->message : NULL);
    /* In the standalone protocol, the workload waits for this file. The operation writes it, so
     * that it arrives even if the agent has ended. */
    if (notify_file(&operation->container, operation->order->signal_file, text, &error) < 0)
        operation_note(operation, "Could not notify the workload: %s", error.message);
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
        r = operation_read_engine(operation, &failure);
    if (r == 0)
        r = operation_save(operation, &failure);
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
    /* A stock program knows nothing of its snapshot, and a signal would end it. */
    if (!order->control && kube_annotation(operation->pod, ANNOTATION_READY_BY))
        return 0;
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
