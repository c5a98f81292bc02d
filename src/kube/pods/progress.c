/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/progress.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"

enum {
    TEXT_MAXIMUM = 1000,
    SCHEDULE_SEC = 300, /* autoscalers need minutes to add a node */
    PULL_SEC = 60,      /* the kubelet has tried three times within this time */
};

/* A copy of a text from the cluster without control characters; "" for NULL. */
static char *printable_text(const char *text)
{
    return printable_copy(text ? text : "", text ? strlen(text) : 0, TEXT_MAXIMUM);
}

static const json_t *container_status(const json_t *pod, const char *container)
{
    return kube_find(kube_get(pod, "status", "containerStatuses"), "name", container);
}

enum pod_stage pod_stage_of(const json_t *pod, const char *container, const char *condition)
{
    const json_t *status = container_status(pod, container);
    const char *phase = kube_text(pod, "status", "phase");

    if (text_equal(phase, "Succeeded") || text_equal(phase, "Failed") ||
        kube_get(status, "state", "terminated"))
        return POD_HAS_ENDED;
    if (kube_condition(pod, condition))
        return POD_IS_HANDLED;
    if (kube_get(status, "state", "running"))
        return json_is_true(kube_get(status, "ready")) ? POD_IS_READY : POD_RUNS;
    return kube_text(pod, "spec", "nodeName") ? POD_STARTS : POD_WAITS_FOR_NODE;
}

/* Reasons of the kubelet that mean a problem. Others, such as ContainerCreating, are normal. */
static const struct {
    const char *reason, *code;
    unsigned grace_sec;
} waits[] = {
    {"ErrImagePull", "pod-image", PULL_SEC},
    {"ImagePullBackOff", "pod-image", PULL_SEC},
    {"ImageInspectError", "pod-image", PULL_SEC},
    {"InvalidImageName", "pod-image", 0},
    {"ErrImageNeverPull", "pod-image", 0},
    {"CreateContainerConfigError", "pod-start", PULL_SEC},
    {"CreateContainerError", "pod-start", PULL_SEC},
    {"RunContainerError", "pod-start", PULL_SEC},
    {"CrashLoopBackOff", "pod-start", PULL_SEC},
};

static bool find_wait(const json_t *statuses, struct pod_obstacle *ret)
{
    size_t i;
    json_t *status;

    json_array_foreach(statuses, i, status)
    {
        const char *reason = kube_text(status, "state", "waiting", "reason");

        for (size_t k = 0; k < sizeof waits / sizeof waits[0]; k++) {
            CLEANUP(free_ptr) char *name = NULL;
            CLEANUP(free_ptr) char *message = NULL;

            if (!text_equal(reason, waits[k].reason))
                continue;
            name = printable_text(kube_text(status, "name"));
            message = printable_text(kube_text(status, "state", "waiting", "message"));
            *ret = (struct pod_obstacle){
                .code = waits[k].code,
                .text = text_format("Container '%s' does not start: %s%s%s", name, reason,
                                    *message ? ": " : "", message),
                .grace_sec = waits[k].grace_sec};
            return true;
        }
    }
    return false;
}

bool pod_find_obstacle(const json_t *pod, struct pod_obstacle *ret)
{
    const json_t *scheduled = kube_condition(pod, "PodScheduled");
    CLEANUP(free_ptr) char *message = NULL;

    if (!text_equal(kube_text(scheduled, "status"), "False"))
        return find_wait(kube_get(pod, "status", "initContainerStatuses"), ret) ||
               find_wait(kube_get(pod, "status", "containerStatuses"), ret);
    message = printable_text(kube_text(scheduled, "message"));
    *ret = (struct pod_obstacle){
        .code = "pod-unschedulable",
        .text = text_format("No node can run the pod%s%s", *message ? ": " : "", message),
        .grace_sec = SCHEDULE_SEC};
    return true;
}

char *pod_container_end(const json_t *pod, const char *container)
{
    const json_t *end = kube_get(container_status(pod, container), "state", "terminated");
    CLEANUP(free_ptr) char *reason = printable_text(kube_text(end, "reason"));
    CLEANUP(free_ptr) char *message = printable_text(kube_text(end, "message"));
    bool has_reason = *reason && !text_equal(reason, "Error") && !text_equal(reason, "Completed");

    if (!end) {
        free(message);
        message = printable_text(kube_text(pod, "status", "message"));
        return text_format("has ended%s%s", *message ? ": " : "", message);
    }
    return text_format("ended with status %lld%s%s%s%s%s", (long long)kube_number(end, "exitCode"),
                       has_reason ? " (" : "", has_reason ? reason : "", has_reason ? ")" : "",
                       *message ? ": " : "", message);
}

/* Agents write messages of the form "MESSAGE [CODE] REMEDY". Returns the code as in the catalogue,
 * and the length of the message. */
static const char *find_code_in_message(const char *text, size_t *ret_length)
{
    const char *code = NULL;

    *ret_length = strlen(text);
    for (const char *at = strchr(text, '['); at; at = strchr(at + 1, '[')) {
        CLEANUP(free_ptr) char *word = text_format("%.*s", (int)strcspn(at + 1, "]"), at + 1);
        const struct catalogue_entry *entry = catalogue_find(word);

        if (!entry)
            continue;
        code = entry->code;
        *ret_length = (size_t)(at - text) - (at > text && at[-1] == ' ');
    }
    return code;
}

int pod_agent_error(const json_t *pod, const char *condition, struct error *error)
{
    const json_t *reported = kube_condition(pod, condition);
    const char *reason = kube_text(reported, "reason"), *code;
    CLEANUP(free_ptr) char *text = NULL;
    size_t length;

    if (!reason ||
        (!text_ends_with(reason, "Failed") && !text_equal(reason, "RestorePartiallySucceeded") &&
         !text_equal(reason, "RestoreIncompatible")))
        return 0;
    text = printable_text(kube_text(reported, "message"));
    code = find_code_in_message(text, &length);
    if (length == 0)
        (void)error_set(error, code ? code : "pod-agent", 0, "The agent gives no reason");
    else
        (void)error_set(error, code ? code : "pod-agent", 0, "%.*s", (int)length, text);
    return -EREMOTEIO;
}
