/* SPDX-License-Identifier: Apache-2.0 */
/*
 * usage: sim-agent FIRST-SEED COUNT
 *
 * Runs the reconciler on a simulated node. Pods of all protocols are created, changed, restarted
 * and removed, the API server fails in many ways, and agents are replaced at any time. Always true:
 * one operation on a container at a time, no more attempts than allowed, no workload is notified
 * before its Job, and no snapshot is read in advance beside a capture. At the end, without
 * failures: the API server has each result, each workload was notified, no new container waits
 * after a failed restore, and the journal has no operation of a removed pod.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent-pods.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "fake-executor.h"
#include "fake-server.h"
#include "kube/client/object.h"
#include "programs/agent/node/node.h"
#include "programs/agent/reconciler/reconciler.h"
#include "programs/agent/report/metrics.h"
#include "programs/agent/requests/pod-order.h"

enum { PODS = 24, ACTIONS = 150, FADE_USEC = 60000000, CALM_USEC = 900000000 };

struct world {
    uint64_t seed, random;
    struct virtual_clock clock;
    struct loop *loop;
    struct fake_server *server;
    struct fake_executor *executor;
    struct agent_settings settings;
    struct metrics *metrics;
    struct kube_client *client;
    struct reconciler *reconciler; /* NULL: no agent */
    struct loop_source *timer;
    unsigned actions, count;
    bool down;
    unsigned captures, prefetches; /* at this moment */
    bool disturbed;                /* a capture began during the last prefetch */
    struct sim_pod pods[PODS];
};

static unsigned begun[5], outcomes, retried, refused, doubted, leases, loud;

static void must_at(const struct world *world, bool condition, const struct sim_pod *pod, int line)
{
    if (condition)
        return;
    (void)printf("seed %" PRIu64 ", line %d, at %" PRIu64 " usec\n", world->seed, line,
                 world->clock.now_usec);
    if (pod) {
        char *text = json_dumps(sim_pod_object(pod, world->server), JSON_INDENT(1));

        (void)printf("%s %s protocol %d failures %u %u\n%s\n", pod->name,
                     request_kind_name(pod->kind), (int)pod->protocol, pod->failures[0],
                     pod->failures[1], text ? text : "gone");
        free(text);
    }
    exit(1);
}

#define must(world, condition, pod) must_at((world), (condition), (pod), __LINE__)

static uint32_t below(struct world *world, uint32_t most)
{
    return fake_random(&world->random) % most;
}

static struct sim_pod *pod_of(struct world *world, const char *uid)
{
    for (unsigned i = 0; i < world->count; i++) {
        if (text_equal(world->pods[i].uid, uid))
            return &world->pods[i];
    }
    must(world, false, NULL);
    return NULL;
}

static enum request_kind kind_of(const struct order *order)
{
    return order->kind == ORDER_RESTORE || order->of_restore ? REQUEST_RESTORE : REQUEST_CAPTURE;
}

/* The Job must already have the result of which the workload is notified. */
static void check_notified_late(const struct world *world, const struct sim_pod *pod,
                                const struct order *order)
{
    const json_t *job = sim_pod_job(pod, world->server);
    const char *status = order->success ? "completed" : "failed";

    must(world, order->success == pod->succeeded[kind_of(order)], pod);
    if (pod->protocol == PROTOCOL_STANDALONE || order->of_restore) {
        /* Their operations notify the workload themselves, unless they are killed. */
        must(world, pod->silent[kind_of(order)] && order->problem, pod);
        return;
    }
    if (job && pod->life != LIFE_GONE)
        must(world, text_equal(kube_annotation(job, ANNOTATION_CHECKPOINT_STATUS), status), pod);
}

/* Checks an order like the real executor, which does not trust the reconciler. */
static bool asks_for(const struct world *world, const struct sim_pod *pod,
                     const struct order *order)
{
    struct pod *read = pod_read(sim_pod_object(pod, world->server));
    json_t *json = order_to_json(order);
    struct order copy = {0};
    bool asks = order_from_json(json, &copy, NULL) == 0 && read &&
                order_check_pod(&copy, read, &world->settings, NULL) == 0;

    must(world,
         !asks || (copy.kill == order->kill && text_equal(copy.problem_code, order->problem_code)),
         pod);
    json_decref(json);
    order_done(&copy);
    pod_unref(read);
    /* A reconciler may order this only if it does not know the latest change yet, which can't be at
     * the end. */
    must(world, asks || !read || world->actions <= ACTIONS, pod);
    doubted += !asks;
    return asks;
}

static void prefetch_began(struct world *world, const struct sim_pod *pod)
{
    must(world, world->captures == 0 && world->prefetches == 0, pod);
    world->prefetches++;
    world->disturbed = false;
}

static json_t *carry_out_prefetch(struct world *world, const struct sim_pod *pod, bool cancelled)
{
    must(world, !world->disturbed || cancelled, pod);
    if (cancelled)
        return json_pack("{sb ss ss}", "ok", 0, "code", "interrupted", "message", "made up");
    if (below(world, 4) == 0)
        return json_pack("{sb ss ss}", "ok", 0, "code", "snapshot-missing", "message", "made up");
    return json_pack("{sb ss}", "ok", 1, "snapshot", "abc@1");
}

static unsigned attempts_of(const struct world *world, enum request_kind kind)
{
    return kind == REQUEST_CAPTURE ? world->settings.capture_attempts
                                   : world->settings.restore_attempts;
}

static bool has_failed(const struct world *world, const struct sim_pod *pod, enum request_kind kind)
{
    return pod->failed_for_good[kind] || pod->failures[kind] >= attempts_of(world, kind);
}

/* After its last attempt, a restore may begin again in another container only. */
static void check_retry(const struct world *world, struct sim_pod *pod)
{
    if (!has_failed(world, pod, REQUEST_RESTORE))
        return;
    must(world, !text_equal(pod->id, pod->failed_id), pod);
    must(world, !pod->permanent && pod->retries < RETRIES_MAXIMUM, pod);
    pod->retries++;
    pod->failed_for_good[REQUEST_RESTORE] = false;
    pod->failures[REQUEST_RESTORE] = pod->losses[REQUEST_RESTORE] = 0;
    retried++;
}

static void began(const struct order *order, void *context)
{
    struct world *world = context;
    struct sim_pod *pod = pod_of(world, order->uid);
    enum request_kind kind = kind_of(order);

    begun[order->kind]++;
    if (order->kind == ORDER_PREFETCH) {
        prefetch_began(world, pod);
        return;
    }
    world->captures += order->kind == ORDER_CAPTURE;
    world->disturbed |= order->kind == ORDER_CAPTURE;
    pod->asks = asks_for(world, pod, order);
    if (loud)
        (void)fprintf(stderr, "%" PRIu64 " begin %s\n", world->clock.now_usec, order->key);
    if (order->kind == ORDER_NOTIFY) {
        check_notified_late(world, pod, order);
        return;
    }
    must(world, pod->running == 0, pod);
    must(world, !order->problem_code == (order->id != NULL), pod);
    if (kind == REQUEST_RESTORE)
        check_retry(world, pod);
    must(world, !has_failed(world, pod, kind), pod);
    must(world, kind == REQUEST_RESTORE || !pod->succeeded[kind], pod);
    pod->succeeded[kind] = pod->notified[kind] = false;
    pod->running++;
}

static json_t *failed_result(struct world *world, const struct order *order)
{
    static const char *const codes[] = {"criu-failed", "snapshot-damaged", "target-image"};
    uint32_t code = below(world, 4) % 3;
    bool final = order->last || code > 0;
    json_t *result = json_pack("{sb ss ss}", "ok", 0, "code", codes[code], "message", "made up");

    if (final)
        (void)json_object_set_new(result, "final", json_true());
    return result;
}

static json_t *carry_out(const struct order *order, bool cancelled, void *context)
{
    struct world *world = context;
    struct sim_pod *pod = pod_of(world, order->uid);
    json_t *result;

    if (order->kind == ORDER_PREFETCH)
        return carry_out_prefetch(world, pod, cancelled);
    if (cancelled && below(world, 4) > 0)
        return json_pack("{sb ss ss}", "ok", 0, "code", "interrupted", "message", "made up");
    if (!pod->asks)
        return json_pack("{sb sb ss ss}", "ok", 0, "not_running", 1, "code", "pod-asks-not",
                         "message", "made up");
    if (pod->life != LIFE_RUNNING)
        return json_pack("{sb sb ss ss}", "ok", 0, "not_running", 1, "code", "container-missing",
                         "message", "made up");
    if (world->actions <= ACTIONS && below(world, 8) == 0) /* the container runtime restarts */
        return json_pack("{sb sb ss ss}", "ok", 0, "not_running", 1, "code", "grpc-unreachable",
                         "message", "made up");
    if (order->kind != ORDER_NOTIFY && order->problem_code)
        result = json_pack("{sb sb sb ss ss}", "ok", 0, "final", 1, "refused", 1, "code",
                           order->problem_code, "message", order->problem);
    else if (order->kind != ORDER_NOTIFY && below(world, 3) == 0)
        result = failed_result(world, order);
    else
        result = json_pack("{sb}", "ok", 1);
    (void)json_object_set_new(result, "container_id", json_string(pod->id));
    return result;
}

static void ended(const struct order *order, const json_t *result, void *context)
{
    struct world *world = context;
    struct sim_pod *pod = pod_of(world, order->uid);
    enum request_kind kind = kind_of(order);
    bool ok = json_is_true(json_object_get(result, "ok"));

    if (loud)
        (void)fprintf(stderr, "%" PRIu64 " end %s %s\n", world->clock.now_usec, order->key,
                      ok ? "ok" : kube_text(result, "code"));
    if (order->kind == ORDER_PREFETCH) {
        world->prefetches--;
        return;
    }
    world->captures -= order->kind == ORDER_CAPTURE;
    if (order->kind == ORDER_NOTIFY) {
        pod->notified[kind] |= ok;
        if (ok && kind == REQUEST_RESTORE)
            (void)snprintf(pod->failed_id, sizeof pod->failed_id, "%s",
                           kube_text(result, "container_id"));
        pod->notified_success[kind] = order->success;
        return;
    }
    pod->running--;
    if (ok) {
        pod->succeeded[kind] = true;
        pod->failures[kind] = pod->losses[kind] = pod->retries = 0;
    } else if (json_is_true(json_object_get(result, "refused"))) {
        pod->succeeded[kind] = false;
        pod->failures[kind] = pod->losses[kind] = pod->retries = 0;
        refused++;
    } else if (text_equal(kube_text(result, "code"), "operation-lost") &&
               ++pod->losses[kind] <= 3) {
        pod->succeeded[kind] = false;
    } else if (!text_equal(kube_text(result, "code"), "interrupted") &&
               !json_is_true(json_object_get(result, "not_running"))) {
        pod->succeeded[kind] = false;
        pod->failures[kind]++;
        pod->failed_for_good[kind] = json_is_true(json_object_get(result, "final"));
        pod->permanent = text_equal(kube_text(result, "code"), "target-image");
        (void)snprintf(pod->failed_id, sizeof pod->failed_id, "%s",
                       kube_text(result, "container_id") ? kube_text(result, "container_id") : "");
        pod->silent[kind] = !pod->failed_for_good[kind];
    }
}

static void broken(const struct error *error, void *context)
{
    (void)error;
    (void)context;
}

static void start_agent(struct world *world)
{
    struct reconciler_options options = {.loop = world->loop,
                                         .settings = &world->settings,
                                         .metrics = world->metrics,
                                         .broken = broken};

    world->client = options.client =
        kube_client_over(world->loop, NULL, fake_server_connect(world->server));
    options.channel = fake_executor_connect(world->executor);
    must(world, reconciler_new(&options, &world->reconciler, NULL) == 0, NULL);
    for (unsigned i = 0; i < world->count; i++)
        world->pods[i].retries = 0;
}

static void stop_agent(struct world *world)
{
    if (!world->reconciler)
        return;
    reconciler_free(world->reconciler);
    world->reconciler = NULL;
    kube_client_free(world->client);
    fake_executor_disconnect(world->executor);
}

static void act_on_pod(struct world *world)
{
    struct sim_pod *pod = &world->pods[below(world, world->count)];

    switch (below(world, 16)) {
    case 0:
        sim_pod_delete(pod, world->server);
        break;
    case 1:
        sim_pod_end(pod, world->server, below(world, 2));
        break;
    case 2:
        sim_pod_relabel(pod, world->server, !pod->labelled);
        break;
    case 3:
        sim_pod_advance(pod, world->server);
        break;
    case 4:
        sim_pod_mistake(pod, world->server);
        break;
    case 5:
        if (below(world, 4) == 0)
            sim_pod_replace_job(pod, world->server);
        break;
    default:
        sim_pod_step(pod, world->server, &world->random);
    }
}

static void act_on_machines(struct world *world)
{
    switch (below(world, 4)) {
    case 0:
        fake_server_compact(world->server);
        break;
    case 1:
        world->down = !world->down;
        fake_server_down(world->server, world->down);
        break;
    default:
        if (world->reconciler)
            stop_agent(world);
        else
            start_agent(world);
    }
}

/* Ends all changes, while failures continue. */
static void fade(struct world *world)
{
    fake_server_down(world->server, false);
    for (unsigned i = 0; i < world->count; i++)
        sim_pod_calm(&world->pods[i], world->server);
    if (!world->reconciler)
        start_agent(world);
}

static void act(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct world *world = context;

    world->actions++;
    if (world->actions == ACTIONS) {
        fade(world);
        loop_timer_set(source, now_usec + FADE_USEC);
    } else if (world->actions == ACTIONS + 1) {
        fake_server_calm(world->server);
        fake_executor_calm(world->executor);
        loop_timer_set(source, now_usec + CALM_USEC);
    } else if (world->actions > ACTIONS) {
        loop_stop(world->loop, 0);
    }
    if (world->actions >= ACTIONS)
        return;
    if (below(world, 8) == 0 && world->count < PODS) {
        sim_pod_make(&world->pods[world->count], world->server, world->count, &world->random);
        world->count++;
    } else if (below(world, 8) == 0) {
        act_on_machines(world);
    } else if (world->count) {
        act_on_pod(world);
    }
    loop_timer_set(source, now_usec + below(world, below(world, 4) ? 400000 : 8000000));
}

/* The status that the pod should have: "completed" or "failed". NULL: any. */
static const char *expected_status(const struct world *world, const struct sim_pod *pod)
{
    if (has_failed(world, pod, pod->kind)) {
        /* The restore was tried again if the container was replaced. */
        must(world,
             pod->kind == REQUEST_CAPTURE || pod->life != LIFE_RUNNING || pod->permanent ||
                 pod->retries == RETRIES_MAXIMUM || text_equal(pod->id, pod->failed_id),
             pod);
        return "failed";
    }
    if (pod->succeeded[pod->kind])
        return "completed";
    if (pod->life == LIFE_ENDED)
        return NULL;
    must(world, false, pod); /* it waits for ever */
    return NULL;
}

static void check_condition(const struct world *world, const struct sim_pod *pod,
                            const char *status)
{
    const json_t *condition =
        kube_condition(sim_pod_object(pod, world->server),
                       pod->kind == REQUEST_CAPTURE ? CONDITION_CHECKPOINTED : CONDITION_RESTORED);
    const char *reason = kube_text(condition, "reason");

    must(world, reason != NULL, pod);
    if (text_equal(status, "completed"))
        must(world, text_ends_with(reason, "Succeeded"), pod);
    else
        must(world, text_ends_with(reason, "Failed") || text_equal(reason, "RestoreIncompatible"),
             pod);
}

/* No workload may wait for a notification that it does not get. */
static void check_notified(const struct world *world, const struct sim_pod *pod, const char *status)
{
    bool failed = text_equal(status, "failed");

    if (pod->life != LIFE_RUNNING)
        return;
    if (pod->kind == REQUEST_RESTORE || pod->protocol == PROTOCOL_STANDALONE)
        must(world, pod->notified[pod->kind] == (failed && pod->silent[pod->kind]), pod);
    else
        must(world, pod->notified[pod->kind], pod);
    if (pod->notified[pod->kind])
        must(world, pod->notified_success[pod->kind] == !failed, pod);
}

/* The lease of a killed agent may stay until its Job is removed. */
static void check_lease(const struct world *world, const struct sim_pod *pod)
{
    const json_t *lease = fake_server_find(world->server, LEASES_PATH, pod->name);
    const json_t *owner = json_array_get(kube_get(lease, "metadata", "ownerReferences"), 0);

    if (!lease)
        return;
    leases++;
    must(world, kube_text(owner, "uid") && text_equal(kube_text(owner, "name"), pod->name), pod);
}

static void check_pod(const struct world *world, const struct sim_pod *pod)
{
    const json_t *object = sim_pod_object(pod, world->server), *job;
    const char *status;

    must(world, pod->running == 0, pod);
    must(world,
         !kube_annotation(sim_pod_later_job(pod, world->server), ANNOTATION_CHECKPOINT_STATUS),
         pod);
    check_lease(world, pod);
    if (!object || !(status = expected_status(world, pod)))
        return;
    outcomes++;
    check_condition(world, pod, status);
    check_notified(world, pod, status);
    if (pod->kind == REQUEST_RESTORE) {
        must(world, text_equal(kube_annotation(object, ANNOTATION_RESTORE_STATUS), status), pod);
        return;
    }
    job = pod->protocol == PROTOCOL_STANDALONE ? NULL : sim_pod_job(pod, world->server);
    if (job)
        must(world, text_equal(kube_annotation(job, ANNOTATION_CHECKPOINT_STATUS), status), pod);
}

static void check(struct world *world)
{
    const struct order *order;

    for (unsigned i = 0; i < world->count; i++)
        check_pod(world, &world->pods[i]);
    for (size_t i = 0; (order = fake_executor_order(world->executor, i)); i++) {
        const struct sim_pod *pod = pod_of(world, order->uid);

        must(world, pod->life != LIFE_GONE, pod);
    }
}

static void set_up(struct world *world)
{
    const struct fake_rates rates = {.refuse = 30,
                                     .lose = 40,
                                     .silent = 10,
                                     .throttle = 20,
                                     .trouble = 30,
                                     .cut = 30,
                                     .repeat = 30,
                                     .late_410 = 10};
    const struct fake_executor_options executor = {.seed = world->seed,
                                                   .lose = 50,
                                                   .most_usec = 3000000,
                                                   .began = began,
                                                   .carry_out = carry_out,
                                                   .ended = ended,
                                                   .context = world};
    struct fake_executor_options options = executor;
    struct loop_clock clock = virtual_clock_of(&world->clock);

    world->settings = (struct agent_settings){.node = (char *)"n1",
                                              .restricted_namespace = (char *)"sim",
                                              .base_path = (char *)"/checkpoints",
                                              .capture_attempts = 1 + below(world, 3),
                                              .restore_attempts = 1 + below(world, 2),
                                              .captures_at_once = 1 + below(world, 3),
                                              .restores_at_once = 1 + below(world, 3),
                                              .prefetch_percent = 50};
    for (unsigned i = 0; i < PROTOCOL_COUNT; i++)
        world->settings.protocols[i] = true;
    world->clock.date_usec = INT64_C(1700000000000000);
    must(world, loop_new(&clock, &world->loop, NULL) == 0, NULL);
    options.loop = world->loop;
    world->server = fake_server_new(world->loop, world->seed, &rates);
    world->executor = fake_executor_new(&options);
    world->metrics = metrics_new("n1");
    loop_add_timer(world->loop, 0, act, world, &world->timer);
}

static void run(uint64_t seed)
{
    struct world *world = allocate(sizeof *world);

    world->seed = world->random = seed;
    set_up(world);
    start_agent(world);
    (void)loop_run(world->loop);
    check(world);
    stop_agent(world);
    fake_executor_free(world->executor);
    metrics_free(world->metrics);
    fake_server_free(world->server);
    loop_free(world->loop);
    free(world);
}

int main(int count, char **arguments)
{
    uint64_t first = 0, seeds = 0;

    if (count < 3 || text_to_uint64(arguments[1], &first) < 0 ||
        text_to_uint64(arguments[2], &seeds) < 0)
        return 2;
    loud = count > 3;
    if (!loud)
        log_set_level("error");
    for (uint64_t i = 0; i < seeds; i++)
        run(first + i);
    (void)printf("%" PRIu64 " worlds: %u captures, %u restores, %u notifications, %u prefetches, "
                 "%u outcomes, %u retried, "
                 "%u refused, %u asked for no more, %u leases left to their jobs\n",
                 seeds, begun[ORDER_CAPTURE], begun[ORDER_RESTORE], begun[ORDER_NOTIFY],
                 begun[ORDER_PREFETCH], outcomes, retried, refused, doubted, leases);
    return 0;
}
