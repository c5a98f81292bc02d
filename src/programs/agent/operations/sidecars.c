/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/sidecars.h"

#include <time.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/engine/client-port.h"
#include "host/workload/port-gate.h"
#include "kube/client/object.h"
#include "kube/pods/gate.h"
#include "operations/hooks/source.h"
#include "programs/agent/operations/gate.h"
#include "programs/agent/operations/port-process.h"

enum {
    SECOND_USEC = 1000000,
    UNREADY_SHARE = 6,
    PROBE_SECONDS = 10, /* for the own probe of an engine that is ready; it runs once a second */
    PROBE_PORT_ARGUMENT = 4, /* of restore-entrypoint --probe KIND HOST PORT */
};

struct sidecars {
    struct leaf process;
    uint16_t port;        /* the one that is closed; 0: none */
    struct error unknown; /* why the last look has found no port */
    bool has_given_up;
    uint64_t look_usec, ready_usec; /* 0: not yet */
    const char *limiting; /* the sidecar whose probe limits the time; borrowed from the pod */
};

static void note_open_port(struct operation *operation, const char *reason)
{
    operation_note(operation,
                   "Sidecars can reach the program before its gate opens. %s [port-open]", reason);
}

static void give_up_port(struct operation *operation, const char *reason)
{
    struct sidecars *sidecars = operation->sidecars;

    note_open_port(operation, reason);
    leaf_abandon(&sidecars->process);
    sidecars->port = 0;
    sidecars->has_given_up = true;
}

/* The other containers that run beside that of the order. A new reference. */
static json_t *list_sidecars(const struct operation *operation)
{
    json_t *list = json_array(), *container;
    size_t i;

    json_array_foreach(kube_get(operation->pod, "spec", "containers"), i, container)
    {
        if (container != operation_pod_container(operation))
            (void)json_array_append(list, container);
    }
    json_array_foreach(kube_get(operation->pod, "spec", "initContainers"), i, container)
    {
        if (text_equal(kube_text(container, "restartPolicy"), "Always"))
            (void)json_array_append(list, container);
    }
    return list;
}

void sidecars_begin(struct operation *operation)
{
    json_auto_t *list = list_sidecars(operation);

    if (json_array_size(list) == 0)
        return;
    operation->sidecars = allocate(sizeof *operation->sidecars);
    operation->sidecars->process = LEAF_INIT;
}

/* A program that listens and does not get ready may wait for a sidecar, or have a profile that does
 * not fit. It gets a share of the time that the gate allows, which is five minutes as a rule. */
static unsigned unready_seconds(const struct operation *operation)
{
    const int64_t allowed =
        kube_number(operation_pod_container(operation), "startupProbe", "failureThreshold");

    if (!operation->order->starts_source)
        return 0;
    return (unsigned)(allowed < GATE_SECONDS ? allowed : GATE_SECONDS) / UNREADY_SHARE;
}

static void close_port_of_recipe(struct operation *operation, const json_t *recipe)
{
    struct sidecars *sidecars = operation->sidecars;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    uint16_t port = 0;

    error_done(&sidecars->unknown);
    if (!recipe)
        (void)error_set(&sidecars->unknown, "source-no-gate", 0, "No profile names its port");
    else
        (void)recipe_client_port(recipe, &port, &sidecars->unknown);
    if (port == 0 || port == sidecars->port)
        return;
    /* With IPVS, the packets for all Services with this port pass the same hook of the node. */
    if (json_is_true(kube_get(operation->pod, "spec", "hostNetwork")))
        give_up_port(operation, "The pod has the network of its node");
    else if (port_process_close(&sidecars->process, operation, port, unready_seconds(operation),
                                &error) < 0)
        give_up_port(operation, error.message);
    else
        sidecars->port = port;
}

/* A script may start the engine later, and with another port. If the engine listens there before
 * the next look, a second later, sidecars can reach it. Returns the recipe, or NULL. */
static json_t *follow_source_port(struct operation *operation, const struct hooks_options *options)
{
    struct sidecars *sidecars = operation->sidecars;
    const pid_t pid = operation->container.pid;
    const uint16_t before = sidecars->port;
    json_auto_t *profile = NULL;
    json_t *recipe = NULL;
    struct hook_target target;

    sidecars->look_usec = clock_now_usec();
    if (hooks_find_profile(options, pid, &target, &profile, NULL) == 0 && profile)
        recipe = profile_recipe(profile, &target, true);
    close_port_of_recipe(operation, recipe);
    if (sidecars->port != 0 && sidecars->port != before && tree_listens_on(pid, sidecars->port))
        note_open_port(operation, "It has listened before its port was closed");
    return recipe;
}

void sidecars_close_source(struct operation *operation)
{
    if (operation->sidecars && !operation->sidecars->has_given_up) {
        const struct capture_request request = operation_capture_request(operation, NULL);

        json_decref(follow_source_port(operation, &request.hooks));
    }
}

/* Istio, for one, directs the probes of all containers to its own port. */
static bool probes_other_container(const struct operation *operation)
{
    const json_t *command =
        kube_get(operation_pod_container(operation), "startupProbe", "exec", "command");
    const char *text = json_string_value(json_array_get(command, PROBE_PORT_ARGUMENT));
    int port;

    return !text_equal(gate_probe_kind(operation), "exec") && text &&
           text_to_int(text, &port) == 0 &&
           !tree_listens_on(operation->container.pid, (uint16_t)port);
}

bool sidecars_block_probe(struct operation *operation)
{
    struct sidecars *sidecars = operation->sidecars;
    const pid_t pid = operation->container.pid;
    json_auto_t *recipe = NULL;
    struct capture_request request;

    if (!sidecars || sidecars->has_given_up || clock_seconds_since(sidecars->look_usec) < 1)
        return false;
    request = operation_capture_request(operation, NULL);
    recipe = follow_source_port(operation, &request.hooks);
    if (sidecars->port == 0)
        return false;
    if (!sidecars->ready_usec && tree_listens_on(pid, sidecars->port) &&
        source_hooks_try_ready(&request.hooks, pid, recipe))
        sidecars_set_ready(operation);
    if (!sidecars->ready_usec || clock_seconds_since(sidecars->ready_usec) < PROBE_SECONDS)
        return false;
    if (probes_other_container(operation))
        return true;
    give_up_port(operation, "Its own probe does not pass, and may wait for the work of a sidecar");
    return false;
}

/* In seconds since the epoch. A native sidecar starts before the later init containers. One that
 * the pod's status does not show yet has started with the engine. */
static int64_t sidecar_start_date(const struct operation *operation, const json_t *sidecar)
{
    static const char *const lists[] = {"containerStatuses", "initContainerStatuses"};

    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        const json_t *status = kube_find(kube_get(operation->pod, "status", lists[i]), "name",
                                         json_member_text(sidecar, "name"));
        const char *text = kube_text(status, "state", "running", "startedAt");
        int64_t date_usec;

        if (text && kube_time_parse(text, &date_usec) == 0)
            return date_usec / SECOND_USEC;
    }
    return process_start_date(operation->container.start_time) / 1000000000;
}

/* How many seconds are left until the kubelet's last attempt of a probe that has failed since the
 * start, less one. */
static int64_t seconds_left_for_probe(const json_t *probe, int64_t start_date)
{
    return kube_number(probe, "initialDelaySeconds") +
           kube_number(probe, "periodSeconds") * (kube_number(probe, "failureThreshold") - 1) -
           (time(NULL) - start_date) - 1;
}

/* A probe whose time is over does not depend on the engine, or fails in a cold start, too. */
void sidecars_set_ready(struct operation *operation)
{
    static const char *const kinds[] = {"startupProbe", "livenessProbe"};
    struct sidecars *sidecars = operation->sidecars;
    json_auto_t *list = NULL;
    int64_t least = INT32_MAX;

    if (!sidecars || sidecars->port == 0 || sidecars->ready_usec)
        return;
    sidecars->ready_usec = clock_now_usec();
    list = list_sidecars(operation);
    for (size_t i = 0; i < 2 * json_array_size(list); i++) {
        const json_t *sidecar = json_array_get(list, i / 2);
        const int64_t left = seconds_left_for_probe(kube_get(sidecar, kinds[i % 2]),
                                                    sidecar_start_date(operation, sidecar));

        if (left >= 0 && left < least) {
            least = left;
            sidecars->limiting = kube_text(sidecar, "name");
        }
    }
    port_process_set_ready(&sidecars->process,
                           sidecars->ready_usec + (uint64_t)least * SECOND_USEC);
}

int sidecars_admit_copy(void *operation, const json_t *recipe, struct error *error)
{
    (void)error;
    if (((struct operation *)operation)->sidecars && recipe)
        close_port_of_recipe(operation, recipe);
    return 0;
}

void sidecars_end(struct operation *operation)
{
    CLEANUP(free_ptr) struct sidecars *sidecars = STEAL_PTR(operation->sidecars);
    CLEANUP(free_ptr) char *reason = NULL;
    enum port_end end;

    if (!sidecars)
        return;
    end = port_process_finish(&sidecars->process);
    if (end == PORT_END_LIMIT)
        reason = text_format("Its port was opened for a probe of container '%s', which may depend "
                             "on it",
                             sidecars->limiting);
    else if (end == PORT_END_UNREADY)
        reason = text_copy("It has listened for long without getting ready, and may have waited "
                           "for a sidecar");
    else if (end == PORT_END_LOST)
        reason = text_copy("The process that kept its port closed was killed");
    if (reason || sidecars->unknown.code)
        note_open_port(operation, reason ? reason : sidecars->unknown.message);
    error_done(&sidecars->unknown);
}
