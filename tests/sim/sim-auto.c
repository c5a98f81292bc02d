/* SPDX-License-Identifier: Apache-2.0 */
/*
 * usage: sim-auto FIRST-SEED COUNT       (SIM_TRACE=1 prints each change of an object)
 *
 * Runs the operator and three agents on two classes of node, for a Deployment and a StatefulSet
 * with the label. Templates change, Secrets are rotated, replicas come and go, saves and canaries
 * fail, and agents, operators and the API server stop at any time. Two operators may work at once,
 * as if both had the lease.
 *
 * Always true: no pod gets a snapshot of another template or class, none waits for long, an id has
 * one source, nothing is saved into an id that is being removed, no number is used twice, no
 * restore loses its objects, and no result is counted twice. When all is calm: new pods are
 * restored, the condition Ready shows that, replaced versions and unused objects go, and used ones
 * stay.
 */
#include "sim-auto.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/log.h"
#include "base/basic/text.h"

enum { ACTIONS = 20, MOST_REPLICAS = 3 };

/* Three pods find that a version fails, and the fourth is saved. */
enum { PODS_UNTIL_RESTORE = AUTO_FAULTS + 2 };

struct totals totals;

uint32_t random_below(struct world *world, uint32_t limit)
{
    return fake_random(&world->random) % limit;
}

static uint32_t random_of_world(void *world)
{
    return fake_random(&((struct world *)world)->random);
}

static void stop_loop(struct loop_source *source, uint64_t now_usec, void *loop)
{
    (void)source;
    (void)now_usec;
    loop_stop(loop, 0);
}

static void let_time_pass(struct world *world, uint64_t usec)
{
    struct loop_source *timer;

    loop_add_timer(world->loop, world->clock.now_usec + usec, stop_loop, world->loop, &timer);
    (void)loop_run(world->loop);
    loop_source_free(timer);
}

static void start_operator(struct world *world, struct operator_process *process)
{
    struct planner_environment environment = {.random = random_of_world, .random_context = world};

    if (process->controller)
        return;
    process->client = environment.client =
        kube_client_over(world->loop, NULL, fake_server_connect(world->server));
    process->controller = auto_snapshots_new(&environment, NULL, &world->settings);
}

static void kill_operator(struct operator_process *process)
{
    auto_snapshots_free(process->controller);
    kube_client_free(process->client);
    *process = (struct operator_process){0};
}

/* A Job that deletes a snapshot takes a while. */
static void run_cleanup_jobs(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct world *world = context;
    const json_t *job;

    for (size_t i = 0; (job = fake_server_object(world->server, JOBS_PATH, i)); i++) {
        const json_t *container =
            json_array_get(kube_get(job, "spec", "template", "spec", "containers"), 0);
        const char *reference =
            json_string_value(json_array_get(kube_get(container, "command"), 4));
        const char *at = strchr(reference, '@');
        CLEANUP(free_ptr) char *id = text_format("%.*s", (int)strcspn(reference, "@"), reference);
        struct stored *stored = stored_find(world, id);
        uint64_t version = at ? strtoull(at + 1, NULL, 10) : UINT64_MAX;

        if (kube_get(job, "status"))
            continue;
        must(world, stored && (at || stored->removing));
        if (!at && !stored->job_created) {
            stored->job_created = true;
            loop_timer_set(source, now_usec + random_below(world, 8 * SECOND));
            continue;
        }
        check_purge(world, stored, version);
        totals.purged += at && stored->trash;
        if (!at)
            stored->version = 0;
        if (stored->trash <= version)
            stored->trash = 0;
        fake_server_merge(world->server, JOBS_PATH, kube_name(job),
                          json_pack("{s{s[{ss ss}]}}", "status", "conditions", "type", "Complete",
                                    "status", "True"));
    }
}

static void delete_object_by_hand(struct world *world)
{
    struct stored *stored = &world->ids[random_below(world, (uint32_t)world->id_count)];

    if (!fake_server_find(world->server, OBJECTS_PATH, stored->id))
        return;
    stored->by_hand = true;
    fake_server_delete(world->server, OBJECTS_PATH, stored->id);
}

static void act_on_workload(struct world *world)
{
    struct workload *workload = &world->workloads[random_below(world, 4) == 0];
    struct replica *pod =
        &world->pods[world->pod_count - 1 -
                     random_below(world, world->pod_count < 4 ? (uint32_t)world->pod_count : 4)];

    switch (random_below(world, 15)) {
    case 0:
        workload_roll_out(world, workload);
        break;
    case 1:
    case 2:
        workload_rotate_secret(world, workload);
        break;
    case 3:
    case 4:
    case 5:
        replica_restart(pod);
        break;
    case 6:
    case 7:
    case 8:
    case 9:
        workload = pod->workload;
        replica_delete(pod);
        break;
    case 10:
        if (world->id_count > 0)
            delete_object_by_hand(world);
        break;
    case 11: /* somebody empties the bucket */
        if (pod->stored)
            pod->stored->version = pod->stored->trash = 0;
        break;
    default:
        workload->replicas = random_below(world, MOST_REPLICAS + 1);
    }
    workload_converge(world, workload);
}

/* Most programs that are killed start again at once. */
static void act_on_machines(struct world *world)
{
    struct sim_node *node = &world->nodes[random_below(world, NODES)];
    struct operator_process *process = &world->operators[random_below(world, 4) == 0];
    bool again = random_below(world, 4) > 0;

    if (world->down || random_below(world, 12) == 0) {
        world->down = !world->down;
        fake_server_down(world->server, world->down);
    } else if (random_below(world, 2)) {
        node_kill_agent(node);
        if (again)
            node_start_agent(node);
    } else {
        kill_operator(process);
        if (again)
            start_operator(world, process);
    }
}

static uint64_t pause_between_actions(struct world *world)
{
    uint32_t kind = random_below(world, 40);

    return random_below(world, (uint32_t)(kind == 0   ? 15 * MINUTE
                                          : kind < 15 ? SECOND
                                                      : 12 * SECOND));
}

static void calm_down(struct world *world)
{
    fake_server_down(world->server, false);
    fake_server_calm(world->server);
    for (size_t i = 0; i < NODES; i++) {
        fake_executor_calm(world->nodes[i].executor);
        node_start_agent(&world->nodes[i]);
    }
    start_operator(world, &world->operators[0]);
    kill_operator(&world->operators[1]);
    let_time_pass(world, 6 * MINUTE);
    world->calm = true;
}

/* Waits for the back-off of the workload's objects, and for the end of the pause of a bad node. */
static void await_back_off(struct world *world, const struct workload *workload)
{
    for (size_t i = 0; i < world->id_count; i++) {
        struct auto_status status;
        int64_t end;

        auto_status_read(fake_server_find(world->server, OBJECTS_PATH, world->ids[i].id), &status);
        end = status.version.fault_count == AUTO_FAULTS && auto_version_is_usable(&status.version)
                  ? status.version.fault_usec + 60 * (int64_t)MINUTE
                  : status.retry_usec;
        if (world->ids[i].template == workload->template && end > loop_date(world->loop))
            let_time_pass(world, (uint64_t)(end - loop_date(world->loop)));
    }
}

static void check_new_pods_are_restored(struct world *world)
{
    struct workload *workload = &world->workloads[random_below(world, WORKLOADS)];
    struct sim_node *node = &world->nodes[random_below(world, NODES)];
    bool restored = false;

    for (unsigned i = 0; i < PODS_UNTIL_RESTORE && !restored; i++) {
        struct replica *pod;

        await_back_off(world, workload);
        pod = replica_add(world, workload, node);
        let_time_pass(world, MINUTE);
        restored = pod->program == PROGRAM_RESTORED;
        must(world, !restored || pod->stored->ready.is_true);
        replica_delete(pod);
    }
    must(world, restored);
}

static void set_up_world(struct world *world)
{
    const struct fake_rates rates = {.refuse = 15,
                                     .lose = 30,
                                     .silent = 3,
                                     .throttle = 10,
                                     .trouble = 15,
                                     .cut = 10,
                                     .repeat = 20,
                                     .late_410 = 3};
    struct loop_clock clock = virtual_clock_of(&world->clock);

    world->clock.date_usec = INT64_C(1700000000000000);
    must(world, loop_new(&clock, &world->loop, NULL) == 0);
    world->server = fake_server_new(world->loop, world->seed, &rates);
    fake_server_observe(world->server, check_change, world);
    loop_add_timer(world->loop, LOOP_NEVER, run_cleanup_jobs, world, &world->job_timer);
    world->settings = (struct operator_settings){.namespace = (char *)"sim",
                                                 .keep_unused_sec = KEEP_UNUSED_SEC,
                                                 .keep_idle_sec = 30 * 86400,
                                                 .storage_type = STORAGE_S3,
                                                 .s3_url = (char *)"s3://bucket",
                                                 .cleanup_image = (char *)"agent",
                                                 .cleanup_namespace = (char *)"sim"};
    world->failing_saves = 20 * random_below(world, 3);
    world->poisoned_saves = 20 * random_below(world, 3);
    world->outages = 10 * random_below(world, 2);
    for (unsigned i = 0; i < NODES; i++) {
        node_set_up(world, i);
        node_start_agent(&world->nodes[i]);
    }
    start_operator(world, &world->operators[0]);
    world->workloads[0] = (struct workload){.name = "web", .replicas = 2};
    world->workloads[1] = (struct workload){.name = "db", .stateful = true};
    for (size_t i = 0; i < WORKLOADS; i++) {
        workload_roll_out(world, &world->workloads[i]);
        workload_converge(world, &world->workloads[i]);
    }
}

static void run_world(uint64_t seed)
{
    struct world *world = allocate(sizeof *world);

    world->seed = world->random = seed;
    set_up_world(world);
    for (unsigned i = 0; i < ACTIONS; i++) {
        let_time_pass(world, pause_between_actions(world));
        if (random_below(world, 3) == 0)
            act_on_machines(world);
        else
            act_on_workload(world);
    }
    calm_down(world);
    check_new_pods_are_restored(world);
    let_time_pass(world, 2 * SECOND * KEEP_UNUSED_SEC + MINUTE);
    check_end(world);
    for (size_t i = 0; i < OPERATORS; i++)
        kill_operator(&world->operators[i]);
    for (size_t i = 0; i < NODES; i++)
        node_tear_down(&world->nodes[i]);
    fake_server_free(world->server);
    loop_free(world->loop);
    free(world);
}

int main(int count, char **arguments)
{
    int status;

    log_set_level("error");
    status = worlds_main(count, arguments, run_world);
    (void)printf(
        "%u saves, %u failed; %u restores, %u outdated, %u failed canaries; %u waits for a "
        "save; %u expired, %u kept without replicas; %u purged\n",
        totals.saved, totals.not_saved, totals.restored, totals.outdated, totals.canaries,
        totals.waited, totals.expired, totals.kept_at_zero, totals.purged);
    return status;
}
