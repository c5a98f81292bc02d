/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/restore.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/client/update.h"
#include "kube/pods/follow.h"

enum { LOOK_MSEC = 1000, ANSWER_SEC = 5 /* the reason follows the failure within this time */ };

int pod_restore_shape(json_t *pod, const struct pod_shape *shape, enum pod_start start,
                      struct error *error)
{
    int r = pod_shape_target(pod, shape, start, error);
    /* Not earlier, because pod_shape_target() replaces the spec. */
    json_t *spec = json_object_get(pod, "spec");

    if (r == 0 && !json_object_get(spec, "restartPolicy"))
        (void)json_object_set_new(spec, "restartPolicy", json_string("Never"));
    return r;
}

int pod_restore_create(struct kube_client *client, const json_t *pod, json_t **ret_pod,
                       struct error *error)
{
    CLEANUP(free_ptr) char *path = kube_path(&kube_pods, kube_namespace(pod), NULL, NULL);
    const struct kube_request request = {
        .method = "POST", .path = path, .query = POD_STRICTLY, .body = pod};

    return kube_call(client, &request, ret_pod, error);
}

/* The status that the agent has set for a container: "in_progress", "completed" or "failed"; NULL:
 * none yet. */
static const char *agent_status(const json_t *pod, const char *container)
{
    CLEANUP(free_ptr) char *key = text_format(ANNOTATION_RESTORE_STATUS ".%s", container);
    const char *status = kube_annotation(pod, key);

    return status ? status : kube_annotation(pod, ANNOTATION_RESTORE_STATUS);
}

enum restore_state { VERDICT_NONE, STATE_RESTORED, STATE_FAILED };

/* The state of all selected containers together. `*ret_container`: one that is not restored yet;
 * the caller frees it. */
static enum restore_state read_restore_state(const json_t *pod, char **ret_container)
{
    CLEANUP(free_ptr) char *names = text_copy(kube_annotation(pod, ANNOTATION_TARGETS));
    enum restore_state restore_state = STATE_RESTORED;
    char *rest = NULL;

    *ret_container = NULL;
    for (char *name = strtok_r(names, ", ", &rest); name; name = strtok_r(NULL, ", ", &rest)) {
        const char *status = agent_status(pod, name);

        if (text_equal(status, "completed") || restore_state == STATE_FAILED)
            continue;
        restore_state = text_equal(status, "failed") ? STATE_FAILED : VERDICT_NONE;
        free(*ret_container);
        *ret_container = text_copy(name);
    }
    return restore_state;
}

/* Whether an agent has begun to restore a container of the pod. */
static bool restore_has_begun(const json_t *pod)
{
    const char *key;
    json_t *value;

    json_object_foreach(kube_get(pod, "metadata", "annotations"), key, value)
    {
        if (text_starts_with(key, ANNOTATION_RESTORE_STATUS))
            return true;
    }
    return false;
}

static int name_snapshot(json_t *pod, void *context, struct error *error)
{
    const struct pod_shape *const *shape = context;
    CLEANUP(free_ptr) char *container = NULL;
    /* pod_name_target() replaces the metadata, so this reference keeps the old state. */
    json_auto_t *before = json_incref(json_object_get(pod, "metadata"));
    const char *id = json_string_value(kube_get(before, "labels", LABEL_ID_SNAPSHOT));
    int r = pod_name_target(pod, *shape, error);

    if (r < 0)
        return r;
    if (read_restore_state(pod, &container) == STATE_FAILED)
        return error_set(error, "pod-spent", 0, "A restore into container '%s' has failed",
                         container);
    if (restore_has_begun(pod) && !text_equal(id, (*shape)->id))
        return error_set(error, "pod-spent", 0,
                         "An agent has already restored another snapshot into the pod");
    return !json_equal(before, json_object_get(pod, "metadata"));
}

int pod_restore_into(struct kube_client *client, const char *namespace, const char *name,
                     const struct pod_shape *shape, json_t **ret_pod, struct error *error)
{
    const struct kube_update_options options = {
        .reference = {.resource = &kube_pods, .namespace = namespace, .name = name},
        .modify = name_snapshot,
        .context = &shape};

    return kube_update_call(client, &options, ret_pod, error);
}

/* The state of a restore in progress. */
struct restoring {
    struct kube_client *client;
    struct reporter *reporter;
    char *path;
    json_t *pod; /* last known version */
    struct pod_follower follower;
    uint64_t begun_usec, ended_usec; /* 0: not ended */
};

static bool has_passed(const struct restoring *restoring, uint64_t since_usec, unsigned seconds)
{
    return loop_now(kube_client_loop(restoring->client)) - since_usec >=
           (uint64_t)seconds * 1000000;
}

static int read_target_pod(struct restoring *restoring, struct error *error)
{
    json_t *pod = NULL;
    int r = pod_read_object(restoring->client, restoring->path, NULL, &pod, error);

    if (r < 0)
        return r == -ENOENT ? error_wrap(error, r, "The pod was deleted") : r;
    if (!pod) /* temporary failure of the server */
        return 0;
    if (!kube_annotation(pod, ANNOTATION_TARGETS)) {
        json_decref(pod);
        return error_set(error, "pod-ended", 0,
                         "The pod was replaced, or has lost the annotation " ANNOTATION_TARGETS);
    }
    json_decref(restoring->pod);
    restoring->pod = pod;
    return 0;
}

/* The agent first sets the annotation, and writes the reason to a condition a moment later. */
static int report_restore_failure(struct restoring *restoring, const char *container,
                                  struct error *error)
{
    uint64_t since = loop_now(kube_client_loop(restoring->client));
    int r;

    while ((r = pod_agent_error(restoring->pod, CONDITION_RESTORED, error)) == 0 &&
           !has_passed(restoring, since, ANSWER_SEC)) {
        r = kube_pause(restoring->client, LOOK_MSEC / 4, error);
        if (r == 0)
            r = read_target_pod(restoring, error);
        if (r < 0)
            return r;
    }
    if (r == 0)
        r = error_set(error, "pod-agent", 0, "The agent gives no reason");
    return error_wrap(error, r, "Container '%s' of pod '%s' was not restored", container,
                      kube_name(restoring->pod));
}

/* If the pod has ended before the restore, the agent may still report the reason. So wait for that
 * first. */
static int check_target_end(struct restoring *restoring, const char *container, struct error *error)
{
    CLEANUP(free_ptr) char *end = NULL;

    if (pod_stage_of(restoring->pod, container, CONDITION_RESTORED) != POD_HAS_ENDED)
        return 0;
    if (!restoring->ended_usec)
        restoring->ended_usec = loop_now(kube_client_loop(restoring->client));
    if (!has_passed(restoring, restoring->ended_usec, ANSWER_SEC))
        return 0;
    pod_show_log(restoring->client, restoring->pod, container, restoring->reporter);
    end = pod_container_end(restoring->pod, container);
    return error_set(error, "pod-ended", 0, "Container '%s' of pod '%s' %s", container,
                     kube_name(restoring->pod), end);
}

/* Examines the last known version of the pod. Returns 1 if the restore is complete. */
static int check_restore(struct restoring *restoring, unsigned timeout_sec, struct error *error)
{
    CLEANUP(free_ptr) char *container = NULL;
    enum restore_state restore_state = read_restore_state(restoring->pod, &container);
    int r;

    if (restore_state == STATE_RESTORED)
        return 1;
    if (restore_state == STATE_FAILED)
        return report_restore_failure(restoring, container, error);
    restoring->follower.container = container;
    r = pod_follow(&restoring->follower, restoring->pod, error);
    if (r == 0)
        r = check_target_end(restoring, container, error);
    if (r < 0 || !has_passed(restoring, restoring->begun_usec, timeout_sec))
        return r;
    r = pod_obstacle_error(&restoring->follower, restoring->pod, error);
    return r < 0 ? r
                 : error_set(error, "pod-timeout", 0,
                             "Container '%s' of pod '%s' was not restored within %u s", container,
                             kube_name(restoring->pod), timeout_sec);
}

int pod_restore_wait(struct kube_client *client, const json_t *pod, unsigned timeout_sec,
                     struct reporter *reporter, struct error *error)
{
    static const char *const phases[POD_STAGES] = {"find a node", "start the container",
                                                   "wait for an agent", "wait for an agent",
                                                   "restore the container"};
    struct restoring restoring = {
        .client = client,
        .reporter = reporter,
        .path = kube_path(&kube_pods, kube_namespace(pod), kube_name(pod), NULL),
        .pod = json_deep_copy(pod),
        .follower = {.client = client,
                     .reporter = reporter,
                     .condition = CONDITION_RESTORED,
                     .phases = phases},
        .begun_usec = loop_now(kube_client_loop(client))};
    int r;

    while ((r = check_restore(&restoring, timeout_sec, error)) == 0) {
        r = kube_pause(client, LOOK_MSEC / 2, error);
        if (r == 0)
            r = read_target_pod(&restoring, error);
        if (r < 0)
            break;
    }
    pod_follower_done(&restoring.follower);
    json_decref(restoring.pod);
    free(restoring.path);
    return r < 0 ? r : 0;
}
