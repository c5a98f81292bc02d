/* SPDX-License-Identifier: Apache-2.0 */
/* The agents of sim-auto, and their operations. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/text.h"
#include "kube/auto/id.h"
#include "sim-auto.h"

static bool happens(struct world *world, unsigned percent)
{
    return !world->calm && random_below(world, 100) < percent;
}

static bool has_container(const struct replica *pod)
{
    return !pod->gone && text_equal(pod->worked_on, pod->container);
}

static bool is_work(const struct order *order)
{
    return order->starts_source || (order->kind == ORDER_RESTORE && !order->starts_cold);
}

static void operation_began(const struct order *order, void *context)
{
    const struct sim_node *node = context;
    struct replica *pod = replica_find(node->world, order->uid);

    must(node->world, pod && pod->node == node);
    if (!is_work(order))
        return;
    check_order(pod, order);
    (void)snprintf(pod->worked_on, sizeof pod->worked_on, "%s",
                   order->container_id ? order->container_id : pod->container);
    if (!order->starts_source && strtoull(order->version, NULL, 10) == pod->stored->version)
        pod->reads = pod->stored->version;
    if (order->starts_source && has_container(pod) && pod->program == PROGRAM_WAITS) {
        pod->program = PROGRAM_SOURCE;
        check_only_source(pod);
    }
}

static json_t *final_failure(const char *code)
{
    return json_pack("{sb sb ss ss}", "ok", 0, "final", 1, "code", code, "message", "made up");
}

static json_t *save_source(struct replica *pod)
{
    struct world *world = pod->world;
    struct stored *stored = pod->stored;
    uint64_t version =
        stored->version < pod->lowest_version ? pod->lowest_version : stored->version + 1;

    if (pod->program != PROGRAM_SOURCE)
        return final_failure("target-started");
    if (happens(world, world->failing_saves)) {
        totals.not_saved++;
        return final_failure("criu-failed");
    }
    check_save(pod, version);
    totals.saved++;
    if (stored->version > stored->trash)
        stored->trash = stored->version;
    stored->version = version;
    stored->secret = pod->secret;
    stored->poisoned = happens(world, world->poisoned_saves);
    return json_pack("{sb so si}", "ok", 1, "snapshot",
                     json_sprintf("%s@%" PRIu64, stored->id, stored->version), "bytes", 1 << 20);
}

static json_t *restore_copy(struct replica *pod, const struct order *order)
{
    struct world *world = pod->world;
    const struct stored *stored = pod->stored;

    /* The executor asks once when the program runs, and again at the end. */
    if (pod->program == PROGRAM_RESTORED)
        return json_pack("{sb}", "ok", 1);
    if (pod->program != PROGRAM_WAITS)
        return final_failure("target-started");
    if (happens(world, world->outages))
        return final_failure("store-unreachable");
    must(world, order->version != NULL);
    if (strtoull(order->version, NULL, 10) != stored->version)
        return final_failure("snapshot-missing");
    if (stored->secret != pod->secret) {
        totals.outdated++;
        return final_failure("target-template");
    }
    if (stored->poisoned || (pod->node->bad && !world->calm)) {
        totals.canaries++;
        return final_failure("canary-differs");
    }
    totals.restored++;
    replica_serve(pod, PROGRAM_RESTORED);
    return json_pack("{sb}", "ok", 1);
}

static json_t *carry_out_order(const struct order *order, bool cancelled, void *context)
{
    const struct sim_node *node = context;
    struct replica *pod = replica_find(node->world, order->uid);
    json_t *result;

    if (!is_work(order)) {
        if (order->kind != ORDER_PREFETCH && pod->program == PROGRAM_WAITS &&
            (!order->container_id || text_equal(order->container_id, pod->container)))
            replica_serve(pod, PROGRAM_COLD);
        return json_pack("{sb}", "ok", 1);
    }
    if (!has_container(pod))
        result = final_failure("target-gone");
    else if (cancelled && random_below(node->world, 4) > 0)
        result = json_pack("{sb ss ss}", "ok", 0, "code", "interrupted", "message", "made up");
    else
        result = order->starts_source ? save_source(pod) : restore_copy(pod, order);
    (void)json_object_set_new(result, "container_id", json_string(pod->worked_on));
    return result;
}

/* A container that is left waiting starts cold by itself, unless its agent gives a sign. */
static void operation_ended(const struct order *order, const json_t *result, void *context)
{
    const struct sim_node *node = context;
    struct replica *pod = replica_find(node->world, order->uid);
    bool failed = json_is_true(json_object_get(result, "final")) &&
                  !is_outdated_snapshot(kube_text(result, "code"));

    if (!is_work(order))
        return;
    if (has_container(pod) &&
        (pod->program == PROGRAM_SOURCE || (pod->program == PROGRAM_WAITS && failed)))
        replica_serve(pod, PROGRAM_COLD);
    pod->worked_on[0] = '\0';
    pod->reads = 0;
    replica_keep_waiting(pod);
}

static void entrypoint_gets_sign(const char *container_id, void *context)
{
    const struct sim_node *node = context;

    for (size_t i = 0; i < node->world->pod_count; i++) {
        if (text_equal(node->world->pods[i].container, container_id))
            replica_keep_waiting(&node->world->pods[i]);
    }
}

static void ignore_broken_channel(const struct error *error, void *context)
{
    (void)error;
    (void)context;
}

void node_set_up(struct world *world, unsigned number)
{
    struct sim_node *node = &world->nodes[number];
    const struct fake_executor_options options = {.loop = world->loop,
                                                  .seed = world->seed * NODES + number,
                                                  .lose = 30,
                                                  .most_usec = 4 * SECOND,
                                                  .began = operation_began,
                                                  .carry_out = carry_out_order,
                                                  .ended = operation_ended,
                                                  .keeps_waiting = entrypoint_gets_sign,
                                                  .context = node};
    const struct node_facts facts = {
        .architecture = number == 2 ? "aarch64" : "x86_64", .features = "", .page_size = 4096};

    *node = (struct sim_node){.world = world, .class = number == 2, .bad = happens(world, 10)};
    (void)snprintf(node->name, sizeof node->name, "n%u", number % NODES);
    node->settings = (struct agent_settings){.node = node->name,
                                             .restricted_namespace = (char *)"sim",
                                             .base_path = (char *)"/checkpoints",
                                             .capture_attempts = 2,
                                             .restore_attempts = 2,
                                             .captures_at_once = 1,
                                             .restores_at_once = 2,
                                             .node_class = node_class_of(&facts)};
    node->settings.protocols[PROTOCOL_CONTROL] = true;
    node->metrics = metrics_new(node->name);
    node->executor = fake_executor_new(&options);
}

void node_start_agent(struct sim_node *node)
{
    struct world *world = node->world;
    struct reconciler_options options = {.loop = world->loop,
                                         .settings = &node->settings,
                                         .metrics = node->metrics,
                                         .broken = ignore_broken_channel};

    if (node->reconciler)
        return;
    node->client = options.client =
        kube_client_over(world->loop, NULL, fake_server_connect(world->server));
    options.channel = fake_executor_connect(node->executor);
    must(world, reconciler_new(&options, &node->reconciler, NULL) == 0);
}

void node_kill_agent(struct sim_node *node)
{
    if (!node->reconciler)
        return;
    reconciler_free(node->reconciler);
    node->reconciler = NULL;
    kube_client_free(node->client);
    fake_executor_disconnect(node->executor);
}

void node_tear_down(struct sim_node *node)
{
    node_kill_agent(node);
    fake_executor_free(node->executor);
    metrics_free(node->metrics);
}
