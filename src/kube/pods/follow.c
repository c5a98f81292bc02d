/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/follow.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "kube/client/errors.h"
#include "kube/client/object.h"

enum {
    EVENTS_SEC = 10,    /* after this time, look for a reason in the events */
    MOUNT_SEC = 300,    /* cloud volumes need minutes to be attached */
    LINE_MAXIMUM = 500, /* displayed bytes of a log line */
};

#define LOG_QUERY "&tailLines=5&limitBytes=8192"

int pod_read_object(struct kube_client *client, const char *path, const char *query, json_t **ret,
                    struct error *error)
{
    const struct kube_request request = {.path = path, .query = query};
    struct error own = ERROR_INIT;
    int r = kube_call(client, &request, ret, &own);

    if (r < 0 && kube_error_may_pass(&own)) {
        error_done(&own);
        *ret = NULL;
        return 0;
    }
    if (r < 0)
        error_move(error, &own);
    return r;
}

static void show_phase(struct pod_follower *follower, const char *name)
{
    if (!name || text_equal(name, follower->phase))
        return;
    if (follower->phase)
        reporter_phase_end(follower->reporter, clock_seconds_since(follower->phase_usec));
    follower->phase = name;
    follower->phase_usec = clock_now_usec();
    reporter_phase_begin(follower->reporter, name);
}

static void clear_obstacle(struct pod_follower *follower)
{
    free(follower->obstacle.text);
    follower->obstacle = (struct pod_obstacle){0};
}

void pod_follower_done(struct pod_follower *follower)
{
    if (follower->phase)
        reporter_phase_end(follower->reporter, clock_seconds_since(follower->phase_usec));
    follower->phase = NULL;
    clear_obstacle(follower);
}

/* Reports a new obstacle. Its time counts from the start of the previous one, because some
 * alternate: a failed pull of an image, and the wait for the next attempt. */
static void set_obstacle(struct pod_follower *follower, struct pod_obstacle *found,
                         bool from_events)
{
    bool known = text_equal(follower->obstacle.text, found->text);

    if (!follower->obstacle.text)
        follower->obstacle_usec = loop_now(kube_client_loop(follower->client));
    if (!known && found->grace_sec > 0)
        reporter_note(follower->reporter, found->text);
    free(follower->obstacle.text);
    follower->obstacle = *found;
    follower->from_events = from_events;
}

/* The newest event about the pod. */
static const json_t *newest_event(const json_t *events, const json_t *pod)
{
    const json_t *newest = NULL;
    const char *newest_time = "";
    size_t i;
    json_t *event;

    json_array_foreach(json_object_get(events, "items"), i, event)
    {
        const char *time = kube_text(event, "lastTimestamp");

        if (!time || strcmp(time, newest_time) < 0 ||
            !text_equal(kube_text(event, "involvedObject", "uid"), kube_uid(pod)))
            continue;
        newest = event;
        newest_time = time;
    }
    return newest;
}

/* Reads the newest event about the pod. The caller frees it. NULL: the pod has no event, or the
 * user has no right to read events. "interrupted" */
static int read_newest_event(struct pod_follower *follower, const json_t *pod, json_t **ret_event,
                             struct error *error)
{
    CLEANUP(free_ptr) char *path = kube_path(&kube_events, kube_namespace(pod), NULL, NULL);
    CLEANUP(free_ptr)
    char *query = text_format("limit=100&fieldSelector=involvedObject.uid%%3D%s", kube_uid(pod));
    json_auto_t *events = NULL;
    struct error own = ERROR_INIT;

    if (pod_read_object(follower->client, path, query, &events, &own) == -EINTR) {
        error_move(error, &own);
        return -EINTR;
    }
    error_done(&own);
    *ret_event = json_incref((json_t *)(uintptr_t)newest_event(events, pod));
    return 0;
}

static char *printable_message(const json_t *event)
{
    const char *message = kube_text(event, "message");

    return printable_copy(message ? message : "", message ? strlen(message) : 0, 1000);
}

/* Some problems, such as a volume that can't be mounted, appear only in events. The pod has such a
 * problem while its newest event is a warning. Users without the right to read events do not see
 * it. */
static int find_obstacle_in_events(struct pod_follower *follower, const json_t *pod,
                                   struct error *error)
{
    json_auto_t *event = NULL;
    int r = read_newest_event(follower, pod, &event, error);

    if (r < 0)
        return r;
    if (text_equal(kube_text(event, "type"), "Warning")) {
        CLEANUP(free_ptr) char *message = printable_message(event);

        set_obstacle(follower,
                     &(struct pod_obstacle){
                         .code = "pod-start",
                         .text = text_format("%s: %s", kube_text(event, "reason"), message),
                         .grace_sec = MOUNT_SEC},
                     true);
    } else {
        clear_obstacle(follower);
    }
    return 0;
}

/* A probe whose program is missing in the image never succeeds, so the user would wait until the
 * time limit. Only an event shows the reason. */
static int check_probe(struct pod_follower *follower, const json_t *pod, struct error *error)
{
    CLEANUP(free_ptr) char *message = NULL;
    json_auto_t *event = NULL;
    int r = read_newest_event(follower, pod, &event, error);

    if (r < 0 || !text_equal(kube_text(event, "reason"), "Unhealthy"))
        return r;
    message = printable_message(event);
    /* runc and crun report a missing program with this text. A probe that runs and fails is normal
     * at this time. */
    if (strstr(message, "not found in $PATH")) {
        reporter_note(follower->reporter, message);
        follower->probe_reported = true;
    }
    return 0;
}

/* Returns whether it is time to look at the events again. */
static bool is_time_for_events(struct pod_follower *follower)
{
    uint64_t now = loop_now(kube_client_loop(follower->client));

    if (now - follower->events_usec < (uint64_t)EVENTS_SEC * 1000000)
        return false;
    follower->events_usec = now;
    return true;
}

static int update_obstacle(struct pod_follower *follower, const json_t *pod, enum pod_stage stage,
                           struct error *error)
{
    struct pod_obstacle found;

    if (pod_find_obstacle(pod, &found)) {
        set_obstacle(follower, &found, false);
        return 0;
    }
    /* Events are read only every EVENTS_SEC, so an obstacle from them stays until the next look. */
    if (stage != POD_STARTS || !follower->from_events)
        clear_obstacle(follower);
    if (stage != POD_STARTS || !is_time_for_events(follower))
        return 0;
    return find_obstacle_in_events(follower, pod, error);
}

int pod_obstacle_error(const struct pod_follower *follower, const json_t *pod, struct error *error)
{
    if (!follower->obstacle.text)
        return 0;
    (void)error_set(error, follower->obstacle.code, 0, "Pod '%s': %s", kube_name(pod),
                    follower->obstacle.text);
    return -ETIMEDOUT;
}

int pod_follow(struct pod_follower *follower, const json_t *pod, struct error *error)
{
    const struct loop *loop = kube_client_loop(follower->client);
    enum pod_stage stage = pod_stage_of(pod, follower->container, follower->condition);
    int r;

    if (!follower->phase)
        follower->events_usec = loop_now(loop);
    show_phase(follower, follower->phases[stage]);
    if (!pod || stage > POD_STARTS) {
        clear_obstacle(follower);
        if (stage != POD_RUNS || follower->probe_reported || !is_time_for_events(follower))
            return 0;
        return check_probe(follower, pod, error);
    }
    r = update_obstacle(follower, pod, stage, error);
    if (r < 0 || !follower->obstacle.text ||
        loop_now(loop) - follower->obstacle_usec < (uint64_t)follower->obstacle.grace_sec * 1000000)
        return r;
    return pod_obstacle_error(follower, pod, error);
}

static int show_line(char *line, size_t length, void *context)
{
    CLEANUP(free_ptr) char *clean = printable_copy(line, length, LINE_MAXIMUM);

    reporter_notef(context, "log: %s", clean);
    return 0;
}

void pod_show_log(struct kube_client *client, const json_t *pod, const char *container,
                  struct reporter *reporter)
{
    CLEANUP(free_ptr)
    char *path = kube_path(&kube_pods, kube_namespace(pod), kube_name(pod), "log");
    CLEANUP(free_ptr) char *name = kube_encode(container);
    CLEANUP(free_ptr) char *query = text_format("container=%s" LOG_QUERY, name);
    const struct kube_request request = {.path = path, .query = query};

    (void)kube_call_lines(client, &request, show_line, reporter, NULL);
}
