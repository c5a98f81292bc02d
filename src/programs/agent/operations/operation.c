/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/operation.h"

#include <errno.h>
#include <stdarg.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "kube/client/object.h"
#include "kube/pods/template.h"

void operation_note(struct operation *operation, const char *format, ...)
{
    json_t *notes = json_object_get(operation->result, "notes");
    CLEANUP(free_ptr) char *text = NULL, *valid = NULL;
    va_list arguments;

    va_start(arguments, format);
    text = text_vformat(format, arguments);
    va_end(arguments);
    if (!notes) {
        notes = json_array();
        (void)json_object_set_new(operation->result, "notes", notes);
    }
    /* A note may contain a file name, and json_string() refuses invalid UTF-8. */
    valid = text_to_utf8(text);
    (void)json_array_append_once(notes, json_string(valid));
}

bool operation_is_final(struct operation *operation, const struct error *failure)
{
    bool final = operation->order->last || !code_has(failure->code, RETRY_LATER);

    /* A cancelled operation does not count as an attempt, not even as the last one. */
    if (error_is(failure, "interrupted"))
        return false;
    if (operation->order->waits_for_store && is_store_outage(failure->code))
        return false;
    if (final)
        (void)json_object_set_new(operation->result, "final", json_true());
    return final;
}

static int find_in_runtime(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    CLEANUP(free_ptr) char *name = NULL;
    struct runtime *runtime = NULL;
    int r =
        runtime_open(operation->settings->runtime_endpoint, RUNTIME_TIMEOUT_MSEC, &runtime, error);

    if (r < 0)
        return r;
    name = order->container_id
               ? text_copy(order->container_id)
               : text_format("%s/%s/%s", order->namespace, order->pod, order->container);
    r = runtime_find(runtime, name, &operation->container, error);
    runtime_free(runtime);
    return r;
}

/* Whether the container may be found later: it does not run yet, or its runtime restarts. */
static bool may_be_found_later(const struct error *error)
{
    return error_is(error, "container-missing") || error_is(error, "container-not-running") ||
           error_is(error, "runtime-missing") || text_starts_with(error->code, "grpc-");
}

int operation_find_container(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    struct error problem = ERROR_INIT;
    int r = find_in_runtime(operation, &problem);

    (void)json_object_del(operation->result, "not_running"); /* of an earlier call */
    if (r < 0) {
        if (may_be_found_later(&problem))
            (void)json_object_set_new(operation->result, "not_running", json_true());
        error_move(error, &problem);
        return r;
    }
    json_decref(operation->arguments);
    operation->arguments = template_command(kube_get(operation->container.spec, "process"));
    (void)json_object_set_new(operation->result, "container_id",
                              json_string(operation->container.id));
    /* The journal keeps a success as long as this process lives (outcome_is_needed). */
    (void)json_object_set_new(operation->result, "first_process",
                              json_build("{si sI}", "pid", (int)operation->container.pid,
                                         "start_time",
                                         (json_int_t)operation->container.start_time));
    if (order->uid && !text_equal(order->uid, operation->container.pod_uid))
        return error_set(error, "pod-replaced", ESTALE,
                         "Pod '%s/%s' was replaced by another pod with the same name",
                         order->namespace, order->pod);
    return 0;
}

const json_t *operation_pod_container(const struct operation *operation)
{
    return kube_find(kube_get(operation->pod, "spec", "containers"), "name",
                     operation->order->container);
}

void operation_send_progress(const struct operation *operation, const json_t *message)
{
    CLEANUP(free_ptr) char *text = json_dumps(message, JSON_COMPACT);
    CLEANUP(free_ptr) char *line = text_format("%s\n", text);

    /* The agent may have ended. The next one finds the result in the journal. */
    (void)send(operation->progress, line, strlen(line), MSG_DONTWAIT | MSG_NOSIGNAL);
}

int operation_check_request(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    const struct catalogue_entry *entry =
        order->problem_code ? catalogue_find(order->problem_code) : NULL;

    if (!order->problem_code)
        return 0;
    (void)json_object_set_new(operation->result, "refused", json_true());
    return error_set(error, entry ? entry->code : "agent-order", 0, "%s",
                     order->problem ? order->problem : order->problem_code);
}
