/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants of sim-auto. They compare what the programs write with what the world knows. */
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "sim-auto.h"

struct stored *stored_find(struct world *world, const char *id)
{
    for (size_t i = 0; i < world->id_count; i++) {
        if (text_equal(world->ids[i].id, id))
            return &world->ids[i];
    }
    return NULL;
}

/* An id stands for one template on one class of node, and no other id does. */
static void check_id(struct replica *pod, const char *id)
{
    struct world *world = pod->world;

    if (!stored_find(world, id)) {
        struct stored *stored = &world->ids[world->id_count];

        must(world, world->id_count++ < IDS);
        *stored = (struct stored){.template = pod->template, .class = pod->node->class, .life = 1};
        AUTO_COPY(stored->id, id);
    }
    pod->stored = stored_find(world, id);
    for (size_t i = 0; i < world->id_count; i++) {
        const struct stored *other = &world->ids[i];

        must(world, (other == pod->stored) ==
                        (other->template == pod->template && other->class == pod->node->class));
    }
}

void check_order(struct replica *pod, const struct order *order)
{
    check_id(pod, order->id);
    must(pod->world, !order->starts_source || order->question == pod->chosen_serial);
}

/* After two minutes of silence, the operator may give the role to another pod. */
static bool may_be_dismissed(const struct replica *pod)
{
    return pod->world->clock.now_usec + SECOND >= pod->chosen_usec + 2 * MINUTE;
}

void check_only_source(const struct replica *pod)
{
    const struct world *world = pod->world;

    for (size_t i = 0; i < world->pod_count; i++) {
        const struct replica *other = &world->pods[i];

        if (other != pod && other->stored == pod->stored && other->program == PROGRAM_SOURCE)
            must(world, other->deleted || pod->deleted || may_be_dismissed(other) ||
                            may_be_dismissed(pod));
    }
}

void check_save(const struct replica *pod, uint64_t version)
{
    struct stored *stored = pod->stored;

    stored->stray = may_be_dismissed(pod) || pod->deleted;
    must(pod->world, !stored->job_created || stored->stray);
    if (stored->stray)
        return;
    must(pod->world, version > stored->highest);
    stored->highest = version;
}

/* No restore loses its objects. */
void check_purge(struct world *world, const struct stored *stored, uint64_t version)
{
    for (size_t i = 0; i < world->pod_count; i++) {
        const struct replica *pod = &world->pods[i];

        if (pod->stored == stored && pod->reads && pod->reads <= version)
            must(world, pod->gone || pod->program != PROGRAM_WAITS ||
                            !text_equal(pod->worked_on, pod->container));
    }
}

static void check_pod_change(struct world *world, const json_t *object)
{
    struct replica *pod = replica_find(world, kube_uid(object));
    const char *uid = kube_uid(object);
    struct auto_report report;
    struct auto_answer answer;

    if (!pod)
        return;
    if (!pod->stored &&
        auto_report_parse(kube_annotation(object, ANNOTATION_AUTO_REPORT), uid, &report))
        check_id(pod, report.id);
    if (!auto_answer_parse(kube_annotation(object, ANNOTATION_AUTO_ANSWER), uid, &answer))
        return;
    must(world, answer.action != AUTO_SAVE || answer.serial <= pod->chosen_serial);
    if (answer.action == AUTO_SAVE)
        pod->lowest_version = answer.version;
    totals.waited += answer.action == AUTO_WAIT;
}

/* The sums rise by the results that are new, and no result is new twice. */
static void check_sums(struct world *world, struct stored *stored, const struct auto_status *status)
{
    for (size_t i = 0; i < status->entry_count; i++) {
        const struct auto_entry *entry = &status->entries[i];
        struct replica *pod = replica_find(world, entry->uid);

        must(world, pod && entry->serial < SERIALS);
        stored->sum += pod->counted_by[entry->serial] != stored->life;
        pod->counted_by[entry->serial] = stored->life;
    }
    must(world, stored->sum == status->restores + status->cold_starts);
}

static const struct workload *workload_of(const struct world *world, const struct stored *stored)
{
    for (size_t i = 0; i < WORKLOADS; i++) {
        if (world->workloads[i].template == stored->template)
            return &world->workloads[i];
    }
    return NULL;
}

static void check_expiry(struct world *world, const struct stored *stored)
{
    must(world, !workload_of(world, stored) || stored->version == 0);
    must(world, world->clock.now_usec + SECOND >= stored->used_usec + KEEP_UNUSED_SEC * SECOND);
    totals.expired++;
}

/* Ready is true only without a reason, and its time changes only with it. */
static void check_conditions(struct world *world, struct stored *stored, const json_t *object,
                             const struct auto_status *status)
{
    if (!kube_get(object, "status"))
        return;
    must(world,
         status->ready.is_true == (text_equal(kube_text(object, "status", "state"), "Ready") &&
                                   !kube_text(object, "status", "reason")));
    if (stored->ready.since_usec && stored->ready.is_true == status->ready.is_true)
        must(world, status->ready.since_usec == stored->ready.since_usec);
    else
        must(world,
             status->ready.since_usec && status->ready.since_usec >= stored->ready.since_usec);
    stored->ready = status->ready;
}

static void check_object_change(struct world *world, const json_t *object, bool deleted)
{
    struct stored *stored = stored_find(world, kube_name(object));
    struct auto_status status;
    struct replica *source;

    must(world, stored != NULL);
    auto_status_read(object, &status);
    check_sums(world, stored, &status);
    check_conditions(world, stored, object, &status);
    if (!status.unused_usec && status.owner_count > 0 && !status.removing)
        stored->used_usec = world->clock.now_usec;
    if (status.removing && !stored->removing && !stored->by_hand)
        check_expiry(world, stored);
    stored->removing = status.removing;
    source = *status.source.pod ? replica_find(world, status.source.uid) : NULL;
    if (source && source->chosen_serial != status.source.serial) {
        must(world, !status.removing && source->stored == stored);
        source->chosen_serial = status.source.serial;
        source->chosen_usec = world->clock.now_usec;
    }
    if (deleted) {
        must(world, stored->version == 0 || stored->stray);
        stored->life++;
        stored->sum = stored->used_usec = stored->highest = 0;
        stored->ready = (struct auto_condition){0};
        stored->by_hand = stored->removing = stored->job_created = false;
    }
}

void check_change(const char *collection, const json_t *object, bool deleted, void *context)
{
    struct world *world = context;

    if (getenv("SIM_TRACE")) {
        (void)printf("%.3f %s ", (double)world->clock.now_usec / 1e6, deleted ? "deleted" : "");
        (void)json_dumpf(object, stdout, JSON_COMPACT);
        (void)puts("");
    }
    if (text_equal(collection, PODS_PATH))
        check_pod_change(world, object);
    else if (text_equal(collection, OBJECTS_PATH))
        check_object_change(world, object, deleted);
    else if (text_equal(collection, JOBS_PATH))
        loop_timer_set(world->job_timer, world->clock.now_usec);
}

static void check_pod_at_end(struct world *world, const struct replica *pod)
{
    struct auto_pod *seen = auto_pod_read(fake_server_find(world->server, PODS_PATH, pod->name));

    must(world, pod->program >= PROGRAM_COLD);
    must(world, seen->reported && seen->report.state >= AUTO_RESTORED);
    must(world, seen->counted == seen->report.serial && pod->counted_by[seen->counted] > 0);
    must(world, fake_server_find(world->server, OBJECTS_PATH, seen->report.id) != NULL);
    auto_pod_free(seen);
}

void check_end(struct world *world)
{
    for (size_t i = 0; i < world->pod_count; i++) {
        if (!world->pods[i].gone)
            check_pod_at_end(world, &world->pods[i]);
    }
    for (size_t i = 0; i < world->id_count; i++) {
        const struct stored *stored = &world->ids[i];
        const json_t *object = fake_server_find(world->server, OBJECTS_PATH, stored->id);
        const struct workload *workload = workload_of(world, stored);
        struct auto_status status;

        auto_status_read(object, &status);
        must(world, !*status.source.pod && !status.removing && status.entry_count == 0);
        must(world, workload || !object);
        must(world, object || stored->version == 0 || stored->stray);
        must(world,
             stored->trash == 0 || stored->stray || stored->version != status.version.number);
        totals.kept_at_zero += workload && workload->replicas == 0 && stored->version > 0;
    }
}
