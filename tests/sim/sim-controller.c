/* SPDX-License-Identifier: Apache-2.0 */
/*
 * usage: sim-controller FIRST-SEED COUNT
 *
 * Boxes say how many parts they want, and a controller sees to it: a pure function of a box and its
 * parts says what is missing. Two controllers share a lease, are killed at any moment, and the
 * server fails in every way. Only one of them works, one at a time on each box, and never before it
 * knows all; once all is calm each box has its parts, and none is left of boxes that are gone.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"
#include "fake-server.h"
#include "kube/client/update.h"
#include "kube/controller/controller.h"
#include "worlds.h"

#define BOXES "/api/v1/namespaces/sim/boxes"
#define PARTS "/api/v1/namespaces/sim/parts"
#define SECOND ((uint64_t)1000000)

enum { NAMES = 8, PARTS_MOST = 3, REPLICAS = 2, CHANGES = 200, EFFECTS = 16 };

static const struct kube_resource boxes = {"v1", "boxes"}, parts = {"v1", "parts"};

/* What the caches keep. */
struct box {
    char uid[24], version[24];
    unsigned wanted, recorded;
};

struct part {
    char name[24], owner[24];
};

/* What is to be done about a box, in this order. */
struct effect {
    enum { EFFECT_REMOVE, EFFECT_CREATE, EFFECT_RECORD } kind;
    char name[24];   /* of a part */
    unsigned number; /* to record */
};

struct replica {
    struct world *world;
    struct kube_client *client;
    struct kube_controller *controller; /* NULL: dead */
    struct task *tasks;
};

/* One reconciliation on its way. */
struct task {
    struct task *next;
    struct replica *replica;
    char key[32], box_uid[24], box_version[24];
    struct effect effects[EFFECTS];
    unsigned count, done;
    struct kube_handle *handle;
};

struct world {
    uint64_t seed, random;
    struct virtual_clock clock;
    struct loop *loop;
    struct fake_server *server;
    struct replica replicas[REPLICAS];
    unsigned changes, lives, conflicts, worked;
};

static void *read_box(const json_t *object, void *context)
{
    struct box *box = allocate(sizeof *box);

    (void)context;
    (void)snprintf(box->uid, sizeof box->uid, "%s", kube_uid(object));
    (void)snprintf(box->version, sizeof box->version, "%s", kube_resource_version(object));
    box->wanted = (unsigned)strtoul(kube_text(object, "data"), NULL, 10);
    box->recorded = (unsigned)kube_number(object, "status", "parts");
    return box;
}

static void *read_part(const json_t *object, void *context)
{
    struct part *part = allocate(sizeof *part);
    const json_t *owner = json_array_get(kube_get(object, "metadata", "ownerReferences"), 0);

    (void)context;
    (void)snprintf(part->name, sizeof part->name, "%s", kube_name(object));
    (void)snprintf(part->owner, sizeof part->owner, "%s", kube_text(owner, "uid"));
    return part;
}

/* Pure: objects in, effects out. `box` NULL: it is gone. */
static unsigned plan(const char *name, const struct box *box, const struct part *const *there,
                     unsigned count, struct effect *effects)
{
    unsigned planned = 0, good = 0;

    for (unsigned i = 0; i < count; i++) {
        unsigned long number = strtoul(strrchr(there[i]->name, '-') + 1, NULL, 10);

        if (box && text_equal(there[i]->owner, box->uid) && number < box->wanted) {
            good |= 1U << number;
            continue;
        }
        effects[planned].kind = EFFECT_REMOVE;
        memcpy(effects[planned++].name, there[i]->name, sizeof there[i]->name);
    }
    for (unsigned i = 0; box && i < box->wanted; i++) {
        if (good & 1U << i)
            continue;
        effects[planned].kind = EFFECT_CREATE;
        (void)snprintf(effects[planned++].name, sizeof effects->name, "%s-%u", name, i);
    }
    if (box && planned == 0 && box->recorded != box->wanted)
        effects[planned++] = (struct effect){.kind = EFFECT_RECORD, .number = box->wanted};
    return planned;
}

static void task_free(struct task *task)
{
    struct task **link = &task->replica->tasks;

    while (*link != task)
        link = &(*link)->next;
    *link = task->next;
    kube_cancel(task->handle);
    free(task);
}

static void task_end(struct task *task, enum kube_outcome outcome)
{
    kube_controller_done(task->replica->controller, task->key, outcome);
    task_free(task);
}

static void task_go_on(struct task *task);

static void effect_done(const struct kube_answer *answer, const struct error *error, void *context)
{
    struct task *task = context;
    struct world *world = task->replica->world;

    (void)answer;
    task->handle = NULL;
    if (error && error_is(error, "kube-conflict"))
        world->conflicts++;
    /* What is there or gone already is what was wanted, or will be noticed. */
    if (error && !error_is(error, "kube-exists") && !error_is(error, "kube-not-found")) {
        task_end(task, KUBE_WORK_RETRY);
        return;
    }
    task->done++;
    task_go_on(task);
}

static void create_part(struct task *task, const struct effect *effect)
{
    const char *box = strchr(task->key, '/') + 1;
    json_t *body = json_pack("{s{ss ss s[{ss ss ss sb}]}}", "metadata", "name", effect->name,
                             "namespace", "sim", "ownerReferences", "kind", "Box", "name", box,
                             "uid", task->box_uid, "controller", 1);
    const struct kube_request request = {.method = "POST", .path = PARTS, .body = body};

    kube_send(task->replica->client, &request, effect_done, task, &task->handle);
    json_decref(body);
}

static void remove_part(struct task *task, const struct effect *effect)
{
    char *path = kube_path(&parts, "sim", effect->name, NULL);
    const struct kube_request request = {.method = "DELETE", .path = path};

    kube_send(task->replica->client, &request, effect_done, task, &task->handle);
    free(path);
}

static void record_number(struct task *task, const struct effect *effect)
{
    json_t *patch = json_pack("{s{si}}", "status", "parts", (int)effect->number);
    const struct kube_reference reference = {
        .resource = &boxes, .namespace = "sim", .name = strchr(task->key, '/') + 1};

    kube_patch(task->replica->client, &reference, patch, task->box_uid, task->box_version,
               effect_done, task, &task->handle);
    json_decref(patch);
}

static void task_go_on(struct task *task)
{
    const struct effect *effect = &task->effects[task->done];

    if (task->done == task->count)
        task_end(task, KUBE_WORK_DONE);
    else if (effect->kind == EFFECT_REMOVE)
        remove_part(task, effect);
    else if (effect->kind == EFFECT_CREATE)
        create_part(task, effect);
    else
        record_number(task, effect);
}

static void check_alone(const struct replica *replica, const char *key)
{
    struct world *world = replica->world;
    unsigned leaders = 0;

    must(world, kube_controller_is_synced(replica->controller));
    must(world, kube_controller_is_leading(replica->controller));
    for (unsigned i = 0; i < REPLICAS; i++)
        leaders += world->replicas[i].controller &&
                   kube_controller_is_leading(world->replicas[i].controller);
    must(world, leaders == 1);
    for (const struct task *task = replica->tasks; task; task = task->next)
        must(world, !text_equal(task->key, key));
}

static void reconcile(struct kube_controller *controller, const char *key, void *context)
{
    struct replica *replica = context;
    const struct kube_cache *known = kube_controller_cache(controller, 1);
    const struct kube_cached *found = kube_cache_find(kube_controller_cache(controller, 0), key);
    const struct box *box = found ? found->value : NULL;
    const struct part *there[EFFECTS];
    struct task *task = allocate(sizeof *task);
    unsigned count = 0;

    check_alone(replica, key);
    replica->world->worked++;
    for (found = kube_cache_next(known, 0, key, NULL); found && count < EFFECTS;
         found = kube_cache_next(known, 0, key, found))
        there[count++] = found->value;
    task->replica = replica;
    task->next = replica->tasks;
    replica->tasks = task;
    (void)snprintf(task->key, sizeof task->key, "%s", key);
    if (box) {
        memcpy(task->box_uid, box->uid, sizeof box->uid);
        memcpy(task->box_version, box->version, sizeof box->version);
    }
    task->count = plan(strchr(key, '/') + 1, box, there, count, task->effects);
    task_go_on(task);
}

static uint32_t chance(void *context)
{
    struct world *world = context;

    return fake_random(&world->random);
}

static void come(struct replica *replica)
{
    static const struct kube_index by_box = {kube_index_controller, "Box"};
    const struct kube_source sources[] = {
        {.resource = &boxes, .namespace = "sim", .cache = {.read = read_box, .release = free}},
        {.resource = &parts,
         .namespace = "sim",
         .cache = {.read = read_part, .release = free, .indexes = &by_box, .index_count = 1}}};
    struct world *world = replica->world;
    char holder[16];
    const struct kube_lease_options lease = {.namespace = "sim", .name = "boxes", .holder = holder};
    const struct kube_controller_options options = {.sources = sources,
                                                    .source_count = 2,
                                                    .at_once = 1 + chance(world) % 3,
                                                    .lease = &lease,
                                                    .random = chance,
                                                    .random_context = world,
                                                    .reconcile = reconcile,
                                                    .context = replica};

    (void)snprintf(holder, sizeof holder, "life-%u", world->lives++);
    replica->client = kube_client_over(world->loop, NULL, fake_server_connect(world->server));
    replica->controller = kube_controller_new(replica->client, &options);
}

/* Killed: what it has sent may still arrive. */
static void go(struct replica *replica)
{
    while (replica->tasks)
        task_free(replica->tasks);
    kube_controller_free(replica->controller);
    kube_client_free(replica->client);
    replica->controller = NULL;
}

static void change_box(struct world *world, const char *name, const char *data)
{
    if (data)
        fake_server_merge(
            world->server, BOXES, name,
            json_pack("{s{ss ss} ss}", "metadata", "name", name, "namespace", "sim", "data", data));
    else
        fake_server_put(world->server, BOXES, name, NULL);
}

static void change_something(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct world *world = context;
    uint32_t dice = chance(world);
    struct replica *replica = &world->replicas[dice / 64 % REPLICAS];
    char name[16], data[16];

    (void)snprintf(name, sizeof name, "box%u", dice / 128 % NAMES);
    (void)snprintf(data, sizeof data, "%u", dice / 1024 % (PARTS_MOST + 1));
    if (dice % 19 == 0 && replica->controller)
        go(replica);
    else if (dice % 5 == 0 && !replica->controller)
        come(replica);
    change_box(world, name, dice % 7 == 0 ? NULL : data);
    if (dice % 23 == 0) /* somebody else takes a part away */
        fake_server_put(world->server, PARTS, "box1-0", NULL);
    if (dice % 29 == 0)
        fake_server_compact(world->server);
    if (dice % 3 == 0)
        fake_server_down(world->server, dice % 31 == 0);
    if (++world->changes < CHANGES)
        loop_timer_set(source, now_usec + (dice % 11 == 0 ? dice % (20 * SECOND) : dice % SECOND));
    else
        loop_stop(world->loop, 0);
}

static void stop(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct world *world = context;

    (void)source;
    (void)now_usec;
    loop_stop(world->loop, 0);
}

static void run_until(struct world *world, uint64_t at_usec)
{
    loop_add_timer(world->loop, at_usec, stop, world, NULL);
    (void)loop_run(world->loop);
}

static void check(const struct world *world)
{
    size_t wanted = 0;

    for (size_t i = 0; i < fake_server_count(world->server, BOXES); i++) {
        const json_t *box = fake_server_object(world->server, BOXES, i);
        unsigned number = (unsigned)strtoul(kube_text(box, "data"), NULL, 10);

        must(world, kube_number(box, "status", "parts") == number);
        for (unsigned part = 0; part < number; part++) {
            char *name = text_format("%s-%u", kube_name(box), part);
            const json_t *object = fake_server_find(world->server, PARTS, name);
            const json_t *owners = kube_get(object, "metadata", "ownerReferences");

            must(world, text_equal(kube_text(json_array_get(owners, 0), "uid"), kube_uid(box)));
            free(name);
        }
        wanted += number;
    }
    must(world, fake_server_count(world->server, PARTS) == wanted);
}

static unsigned total_conflicts;

static void run(uint64_t seed)
{
    struct world *world = allocate(sizeof *world);
    struct loop_clock clock = virtual_clock_of(&world->clock);
    const struct fake_rates rates = {.refuse = 30,
                                     .lose = 40,
                                     .silent = 5,
                                     .throttle = 20,
                                     .trouble = 30,
                                     .cut = 30,
                                     .repeat = 50,
                                     .late_410 = 20};
    uint64_t calm;
    unsigned worked;

    world->seed = world->random = seed;
    world->clock.date_usec = (int64_t)1800000000 * 1000000;
    must(world, loop_new(&clock, &world->loop, NULL) == 0);
    world->server = fake_server_new(world->loop, seed * 5 + 1, &rates);
    for (unsigned i = 0; i < REPLICAS; i++) {
        world->replicas[i].world = world;
        come(&world->replicas[i]);
    }
    loop_add_timer(world->loop, 1000, change_something, world, NULL);
    (void)loop_run(world->loop); /* until the last change */
    fake_server_calm(world->server);
    if (!world->replicas[0].controller)
        come(&world->replicas[0]);
    calm = loop_now(world->loop) + 600 * SECOND;
    run_until(world, calm);
    check(world);
    worked = world->worked; /* and nothing is left to do */
    run_until(world, calm + 60 * SECOND);
    must(world, world->worked == worked);
    total_conflicts += world->conflicts;
    for (unsigned i = 0; i < REPLICAS; i++) {
        if (world->replicas[i].controller)
            go(&world->replicas[i]);
    }
    fake_server_free(world->server);
    loop_free(world->loop);
    free(world);
}

int main(int count, char **arguments)
{
    int status = worlds_main(count, arguments, run);

    (void)printf("%u conflicts\n", total_conflicts);
    return status;
}
