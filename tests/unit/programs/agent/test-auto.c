/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pod with the one label, as tables of events. After each row, the node runs until it has nothing
 * more to do at that time: the API server takes its reports, and each order has to pass the check
 * of the executor.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "programs/agent/journal/outcome.h"
#include "programs/agent/requests/pod-order.h"
#include "step-rows.h"

enum { JOURNAL_MAXIMUM = 16, TEXT_MAXIMUM = 4096 };

enum change {
    NOTHING,
    RUNS,     /* `text`: the id of the container */
    SERVES,   /* it is ready */
    CRASHES,  /* it has ended, and will be restarted */
    DELETED,  /* the pod */
    ANSWER,   /* `text`: "SERIAL ACTION [VERSION or CODE]" */
    LABEL,    /* `text`: "KEY=VALUE" */
    SAVING,   /* the last operation */
    ENDS,     /* the last operation; `text`: its code, or "ok" */
    RESTART,  /* of the agent */
    API_DOWN, /* reports are lost from now on */
};

struct auto_row {
    unsigned at_sec;
    enum change change;
    const char *text, *effects;
};

struct world {
    struct agent_settings settings;
    struct node node;
    json_t *pod;
    const char *container;
    uint64_t now_usec;
    bool api_down;
    struct {
        struct order order;
        json_t *result;
        bool forgotten;
    } journal[JOURNAL_MAXIMUM];
    size_t count;
    struct buffer log;
};

static json_t *labelled_pod(const char *uid)
{
    return json_pack("{s{ss ss ss s{ss} s{}} s{s[{ss ss s[{ss ss}]}] s[{ss s{}}]} s{ss}}",
                     "metadata", "name", uid, "namespace", "ns", "uid", uid, "labels", LABEL_AUTO,
                     "true", "annotations", "spec", "containers", "name", "llm", "image", "llm:1",
                     "volumeMounts", "name", "control", "mountPath", CONTROL_DIRECTORY, "volumes",
                     "name", "control", "emptyDir", "status", "phase", "Pending");
}

static void annotate(json_t *pod, const char *key, const char *value)
{
    (void)json_object_set_new(kube_get(pod, "metadata", "annotations"), key, json_string(value));
}

static void set_container(json_t *pod, const char *id, const char *state, bool ready)
{
    (void)json_object_set_new(pod, "status",
                              json_pack("{ss s[{ss ss+ sb s{s{}}}]}", "phase", "Running",
                                        "containerStatuses", "name", "llm", "containerID",
                                        "containerd://", id, "ready", ready, "state", state));
}

static void set_answer(json_t *pod, const char *text)
{
    char *rest;
    struct auto_answer answer = {.serial = (unsigned)strtoul(text, &rest, 10), .action = AUTO_WAIT};
    CLEANUP(free_ptr) char *value = NULL;

    if (text_starts_with(rest, " restore")) {
        answer.action = AUTO_RESTORE;
        answer.version = strtoul(strrchr(rest, ' '), NULL, 10);
    } else if (text_starts_with(rest, " cold")) {
        answer.action = AUTO_START_COLD;
        answer.reason = auto_problem_of(strrchr(rest, ' ') + 1, "made up");
    } else if (text_equal(rest, " other")) {
        answer.action = AUTO_OTHER_ID;
    } else if (text_equal(rest, " save")) {
        answer.action = AUTO_SAVE;
    }
    value = auto_answer_format(&answer, kube_uid(pod));
    annotate(pod, ANNOTATION_AUTO_ANSWER, value);
}

static void log_effect(struct world *world, const char *name, const char *detail)
{
    (void)buffer_printf(&world->log, "%s%s%s%s", world->log.length ? "; " : "", name,
                        detail ? " " : "", detail ? detail : "");
}

static void take_order(struct world *world, const struct order *sent)
{
    json_auto_t *json = order_to_json(sent);
    struct order *order = &world->journal[world->count].order;
    struct pod *pod = pod_read(world->pod);

    assert_true(++world->count < JOURNAL_MAXIMUM);
    assert_int_equal(order_from_json(json, order, NULL), 0);
    if (order->kind != ORDER_PREFETCH)
        assert_int_equal(order_check_pod(order, pod, &world->settings, NULL), 0);
    assert_false(order->kill || order->final || order->signals || order->waits_for_store);
    pod_unref(pod);
    if (order->starts_cold)
        log_effect(world, "release", order->problem_code);
    else if (order->kind == ORDER_CAPTURE)
        log_effect(world, order->starts_source && order->last ? "source" : "capture", NULL);
    else if (order->kind == ORDER_RESTORE)
        log_effect(world, order->asks_again ? "restore" : "plain restore", order->version);
    else
        log_effect(world, order->kind == ORDER_NOTIFY ? "notify" : "prefetch", order->version);
}

static void take_report(struct world *world, const char *text)
{
    struct auto_report report;

    assert_true(auto_report_parse(text, "a", &report));
    annotate(world->pod, ANNOTATION_AUTO_REPORT, text);
    log_effect(world, "report", NULL);
    (void)buffer_printf(&world->log, " %u %s", report.serial, auto_state_name(report.state));
    if (text_ends_with(report.node_class, " CPUs"))
        (void)buffer_printf(&world->log, " for %u", report.processors);
    if (report.version)
        (void)buffer_printf(&world->log, " @%d", (int)report.version);
    if (report.bytes)
        (void)buffer_printf(&world->log, " %d B", (int)report.bytes);
    if (*report.problem.code)
        (void)buffer_printf(&world->log, " [%s]", report.problem.code);
    if (report.outdated)
        (void)buffer_printf(&world->log, " (not @%d: %s)", (int)report.outdated,
                            report.why_outdated.code);
    if (report.earlier.version)
        (void)buffer_printf(&world->log, " (after %s @%d)", report.earlier.container,
                            (int)report.earlier.version);
}

static void step_world(struct world *world, struct event event);

static void check_world_pod(struct world *world)
{
    struct pod *pod = pod_read(world->pod);

    step_world(world, (struct event){.kind = EVENT_POD, .key = "a", .pod = pod});
    pod_unref(pod);
}

/* What the executor, events and the log get at once. */
static void note_effect(struct world *world, const struct effect *effect)
{
    if (effect->kind == EFFECT_BEGIN_OPERATION)
        take_order(world, &effect->order);
    if (effect->kind == EFFECT_CANCEL_OPERATION)
        log_effect(world, "cancel", NULL);
    if (effect->kind == EFFECT_KEEP_WAITING)
        log_effect(world, "sign", effect->key);
    if (effect->kind == EFFECT_RECORD_COLD)
        log_effect(world, "event", effect->error.code);
    if (effect->kind == EFFECT_RECORD_TIMEOUT || effect->kind == EFFECT_RECORD_INVALID)
        log_effect(world, "warning", effect->error.code);
    if (effect->kind == EFFECT_RECORD_END)
        log_effect(world, "event", "end");
    assert_int_not_equal(effect->kind, EFFECT_TAKE_LEASE);
    for (size_t i = 0; effect->kind == EFFECT_FORGET_OPERATION && i < world->count; i++)
        world->journal[i].forgotten |= text_equal(world->journal[i].order.key, effect->key);
}

/* What leads to another event. */
static void follow_effect(struct world *world, const struct effect *effect)
{
    if (effect->kind == EFFECT_CHECK_POD && !effect->at_usec && world->node.journal_read)
        check_world_pod(world);
    if (effect->kind == EFFECT_QUEUE_REPORT && !world->api_down)
        step_world(world, (struct event){.kind = EVENT_REPORT_DUE, .key = effect->key});
    if (effect->kind == EFFECT_SEND_REPORT) {
        assert_int_equal(effect->request.kind, REQUEST_RESTORE); /* a source has no condition */
        step_world(world, (struct event){
                              .kind = EVENT_REPORTED, .key = effect->key, .final = effect->final});
    }
    if (effect->kind == EFFECT_SEND_QUESTION) {
        take_report(world, effect->text);
        check_world_pod(world);
    }
}

static void step_world(struct world *world, struct event event)
{
    struct effect *effects;

    event.now_usec = world->now_usec;
    effects = node_step(&world->node, &event);
    for (const struct effect *effect = effects; effect; effect = effect->next)
        note_effect(world, effect);
    for (const struct effect *effect = effects; effect; effect = effect->next)
        follow_effect(world, effect);
    effects_free(effects);
}

static void send_operation(struct world *world, size_t i)
{
    step_world(world, (struct event){.kind = world->journal[i].result ? EVENT_OPERATION_ENDED
                                                                      : EVENT_OPERATION_RUNNING,
                                     .order = &world->journal[i].order,
                                     .result = world->journal[i].result});
}

static void end_operation(struct world *world, const char *code)
{
    bool lost = text_equal(code, "operation-lost"), cancelled = text_equal(code, "interrupted");

    world->journal[world->count - 1].result =
        text_equal(code, "ok")
            ? json_pack("{sb ss si ss*}", "ok", 1, "snapshot", "auto@7", "bytes", 512,
                        "container_id", world->container)
            : json_pack("{sb ss ss sb ss*}", "ok", 0, "code", code, "message", "made up", "final",
                        !lost && !cancelled, "container_id", lost ? NULL : world->container);
    if (text_starts_with(code, "kube-")) /* the executor could not read the pod */
        (void)json_object_set_new(world->journal[world->count - 1].result, "not_running",
                                  json_true());
    send_operation(world, world->count - 1);
}

static void restart_agent(struct world *world)
{
    node_done(&world->node);
    world->node = node_init(&world->settings);
    world->api_down = false;
    for (size_t i = 0; i < world->count; i++) {
        if (!world->journal[i].forgotten)
            send_operation(world, i);
    }
    step_world(world, (struct event){.kind = EVENT_JOURNAL_READ});
}

static void set_label(json_t *pod, const char *text)
{
    const char *equals = strchr(text, '=');

    (void)json_object_setn_new(kube_get(pod, "metadata", "labels"), text, (size_t)(equals - text),
                               json_string(equals + 1));
}

static void apply_row(struct world *world, const struct auto_row *row)
{
    world->now_usec = (uint64_t)row->at_sec * SECOND;
    if (row->change == RUNS)
        world->container = row->text;
    if (row->change == RUNS || row->change == SERVES || row->change == CRASHES)
        set_container(world->pod, world->container,
                      row->change == CRASHES ? "terminated" : "running", row->change == SERVES);
    if (row->change == DELETED)
        (void)json_object_set_new(kube_get(world->pod, "metadata"), "deletionTimestamp",
                                  json_string("2026-01-01T00:00:00Z"));
    if (row->change == ANSWER)
        set_answer(world->pod, row->text);
    if (row->change == LABEL)
        set_label(world->pod, row->text);
    if (row->change == SAVING)
        step_world(world, (struct event){.kind = EVENT_OPERATION_SAVING,
                                         .order = &world->journal[world->count - 1].order});
    if (row->change == ENDS)
        end_operation(world, row->text);
    if (row->change == RESTART)
        restart_agent(world);
    world->api_down |= row->change == API_DOWN;
    check_world_pod(world);
}

/* Takes the pod. */
static void expect_auto_rows(json_t *pod, unsigned prefetch_percent, const struct auto_row *rows,
                             size_t count)
{
    struct world world = {.settings = step_settings, .pod = pod};

    world.settings.prefetch_percent = prefetch_percent;
    world.settings.node_class.processors = 8;
    restart_agent(&world);
    for (size_t i = 0; i < count; i++) {
        world.log = BUFFER_INIT(TEXT_MAXIMUM);
        apply_row(&world, &rows[i]);
        if (!text_equal(world.log.length ? world.log.data : "", rows[i].effects))
            fail_msg("row %zu: expected '%s'\n  but got '%s'", i, rows[i].effects,
                     world.log.length ? world.log.data : "");
        buffer_done(&world.log);
    }
    for (size_t i = 0; i < world.count; i++) {
        order_done(&world.journal[i].order);
        json_decref(world.journal[i].result);
    }
    node_done(&world.node);
    json_decref(pod);
}

#define EXPECT_OF(pod, percent, ...)                                        \
    do {                                                                    \
        static const struct auto_row rows[] = {__VA_ARGS__};                \
        expect_auto_rows(pod, percent, rows, sizeof rows / sizeof rows[0]); \
    } while (0)
#define EXPECT(...) EXPECT_OF(labelled_pod("a"), 0, __VA_ARGS__)

/* clang-format off */
#define ASKS {1, NOTHING, NULL, "report 1 scheduled"}, {2, RUNS, "c1", "sign c1; report 1 waiting"}
#define STARTS_SOURCE ASKS, {3, ANSWER, "1 save", "source; report 1 starting"}
#define RESTORES ASKS, {3, ANSWER, "1 restore 4", "restore 4; report 1 restoring"}

static void test_second_id(void **state)
{
    (void)state;
    EXPECT(ASKS, {3, ANSWER, "1 other", "sign c1; report 2 waiting for 8"},
           {4, ANSWER, "2 restore 4", "restore 4; report 2 restoring for 8"});
    EXPECT({1, NOTHING, NULL, "report 1 scheduled"},
           {2, ANSWER, "1 other", "report 2 scheduled for 8"},
           {3, ANSWER, "2 other", ""},
           {4, RESTART, NULL, ""},
           {5, RUNS, "c1", "sign c1; report 2 waiting for 8"},
           {6, ANSWER, "2 save", "source; report 2 starting for 8"});
}

static void test_source(void **state)
{
    (void)state;
    EXPECT(STARTS_SOURCE,
           {500, NOTHING, NULL, ""},
           {600, SAVING, NULL, "report 1 saving"},
           {601, SERVES, NULL, ""},
           {610, ENDS, "ok", "event end; report 1 saved @7 512 B"},
           {611, RESTART, NULL, ""},
           {700, CRASHES, NULL, ""},
           {701, RUNS, "c2", "sign c2; report 2 waiting"},
           {702, ANSWER, "2 restore 7", "restore 7; report 2 restoring"});
}

/* The operator may see the end of a copy only when the next container has asked. */
static void test_next_container_names_the_copy(void **state)
{
    (void)state;
    EXPECT(STARTS_SOURCE,
           {610, ENDS, "ok", "event end; report 1 saved @7 512 B"},
           {701, RUNS, "c2", "sign c2; report 2 waiting"},
           {702, ANSWER, "2 restore 7", "restore 7; report 2 restoring"},
           {703, ENDS, "ok", "event end; report 2 restored @7"},
           {720, RUNS, "c3", "sign c3; report 3 waiting (after c2 @7)"});
}

/* It is neither killed nor notified, and only a killed operation is repeated. */
static void test_source_fails(void **state)
{
    (void)state;
    EXPECT(STARTS_SOURCE,
           {4, ENDS, "operation-lost", "event end"},
           {5, NOTHING, NULL, "source"},
           {6, ENDS, "store-unreachable", "event end; report 1 not-saved [store-unreachable]"},
           {99, SERVES, NULL, ""},
           {100, RUNS, "c2", "sign c2; report 2 waiting"},
           {101, ANSWER, "2 save", "source; report 2 starting"});
    EXPECT(STARTS_SOURCE,
           {4, ENDS, "kube-forbidden", ""},
           {5, NOTHING, NULL, "source"},
           {6, ENDS, "kube-forbidden", ""},
           {6, SERVES, NULL, "event end; report 1 not-saved [kube-forbidden]"});
}

/* The operator learns that its source is gone before the next container asks. */
static void test_source_is_replaced(void **state)
{
    (void)state;
    EXPECT(STARTS_SOURCE,
           {4, RUNS, "c2", "cancel"},
           {5, ENDS, "interrupted", "report 1 not-saved [pod-ended]; sign c2; report 2 waiting"});
    EXPECT(STARTS_SOURCE,
           {4, DELETED, NULL, "cancel"},
           {5, ENDS, "ok", "event end; report 1 saved @7 512 B"});
}

static void test_restore_after_prefetch(void **state)
{
    (void)state;
    EXPECT_OF(labelled_pod("a"), 50,
              {1, NOTHING, NULL, "report 1 scheduled"},
              {2, ANSWER, "1 restore 4", "prefetch 4"},
              {3, ENDS, "snapshot-read", ""},
              {300, RUNS, "c1", "restore 4; report 1 restoring"},
              {301, ENDS, "ok", "event end; report 1 restored @4"},
              {900, SERVES, NULL, ""});
}

static void test_restore_fails(void **state)
{
    (void)state;
    EXPECT(RESTORES,
           {4, ENDS, "criu-restore", "event end; report 1 not-restored @4 [criu-restore]"},
           {5, RESTART, NULL, ""},
           {6, RUNS, "c2", "sign c2; report 2 waiting"},
           {7, ANSWER, "2 restore 4", "restore 4; report 2 restoring"},
           {8, ENDS, "ok", "event end; report 2 restored @4"});
}

static void test_outdated(void **state)
{
    (void)state;
    EXPECT(RESTORES,
           {4, ENDS, "target-template", "event end; sign c1; report 2 waiting (not @4: target-template)"},
           {5, ANSWER, "2 save", "source; report 2 starting (not @4: target-template)"});
    EXPECT(RESTORES,
           {4, ENDS, "target-image", "event end; sign c1; report 2 waiting (not @4: target-image)"},
           {5, ANSWER, "2 restore 5", "restore 5; report 2 restoring (not @4: target-image)"},
           {6, ENDS, "target-image", "event end; sign c1; report 3 waiting (not @5: target-image)"},
           {7, ANSWER, "3 restore 6", "restore 6; report 3 restoring (not @5: target-image)"},
           {8, ENDS, "target-image", "event end; event target-image; release target-image; "
                                     "report 4 cold [target-image] (not @6: target-image)"});
}

static void test_waits_are_bounded(void **state)
{
    (void)state;
    EXPECT(ASKS,
           {3, NOTHING, NULL, ""},
           {9, NOTHING, NULL, "sign c1"},
           {10, NOTHING, NULL, "warning operator-absent; release operator-absent; report 1 cold [operator-absent]"},
           {11, ANSWER, "1 save", ""},
           {12, ENDS, "operator-absent", ""});
    EXPECT(ASKS,
           {3, ANSWER, "1 wait", ""},
           {121, NOTHING, NULL, "sign c1"},
           {122, NOTHING, NULL, "warning auto-wait-timeout; release auto-wait-timeout; report 1 cold [auto-wait-timeout]"});
    EXPECT(ASKS,
           {3, ANSWER, "1 wait", ""},
           {60, ANSWER, "1 restore 1", "restore 1; report 1 restoring"});
}

/* The annotations still say "waiting", and then get the answer. */
static void test_late_answer_without_api(void **state)
{
    (void)state;
    EXPECT(ASKS,
           {10, API_DOWN, NULL, "warning operator-absent; release operator-absent"},
           {11, ANSWER, "1 restore 1", ""});
}

static void test_cold_by_answer(void **state)
{
    (void)state;
    EXPECT(ASKS,
           {3, ANSWER, "1 cold of-a-newer-operator", "event auto-cold; release auto-cold; report 1 cold [of-a-newer-operator]"},
           {4, ENDS, "auto-cold", ""},
           {5, SERVES, NULL, ""},
           {6, RESTART, NULL, ""},
           {7, RUNS, "c2", "sign c2; report 2 waiting"});
}

static void test_agent_restarts(void **state)
{
    (void)state;
    EXPECT(STARTS_SOURCE,
           {4, RESTART, NULL, ""},
           {5, API_DOWN, NULL, ""},
           {6, ENDS, "ok", "event end"},
           {7, RESTART, NULL, "event end; report 1 saved @7 512 B"});
    EXPECT(RESTORES,
           {4, API_DOWN, NULL, ""},
           {5, ENDS, "snapshot-missing", "event end"},
           {6, RESTART, NULL, "event end; sign c1; report 2 waiting (not @4: snapshot-missing)"});
    EXPECT(ASKS,
           {3, API_DOWN, NULL, ""},
           {3, SERVES, NULL, "warning agent-absent"},
           {60, RESTART, NULL, "warning agent-absent; report 1 cold [agent-absent]"});
}

static void test_unfit_pods(void **state)
{
    json_t *unshaped = labelled_pod("a");

    (void)state;
    (void)json_object_del(json_array_get(kube_get(unshaped, "spec", "containers"), 0), "volumeMounts");
    EXPECT_OF(unshaped, 0,
              {1, NOTHING, NULL, "warning auto-not-shaped; report 1 cold [auto-not-shaped]"},
              {2, RUNS, "c1", ""},
              {3, RESTART, NULL, ""},
              {4, ANSWER, "1 save", ""});
    EXPECT({1, LABEL, "batch.kubernetes.io/job-completion-index=0", "warning auto-group; report 1 cold [auto-group]"},
           {2, RUNS, "c1", "release auto-group"},
           {3, RUNS, "c2", "release auto-group"});
    EXPECT({1, LABEL, "leaderworkerset.sigs.k8s.io/name=x", "warning auto-group; report 1 cold [auto-group]"});
    EXPECT({1, LABEL, LABEL_AUTO "=True", "warning pod-label; report 1 cold [pod-label]"});
    EXPECT({1, LABEL, LABEL_AUTO "=false", ""});
}
/* clang-format on */

static struct pod *answered_pod(json_t *json, const char *answer)
{
    const struct auto_template template = auto_template_of(json, "llm");
    struct auto_report report = auto_identify(&template, &step_settings.node_class);
    CLEANUP(free_ptr) char *text = NULL;

    report.serial = 1;
    report.state = AUTO_WAITING;
    text = auto_report_format(&report, kube_uid(json));
    annotate(json, ANNOTATION_AUTO_REPORT, text);
    set_answer(json, answer);
    set_container(json, "c1", "running", false);
    return pod_read(json);
}

static bool is_order_accepted(struct order *order, const json_t *json,
                              const struct agent_settings *settings)
{
    struct pod *pod = pod_read(json);
    int r = order_check_pod(order, pod, settings, NULL);

    pod_unref(pod);
    return r == 0;
}

static void test_executor_checks_id_and_answer(void **state)
{
    const struct protocol_rules rules = agent_protocol_rules(&step_settings);
    struct agent_settings other_class = step_settings;
    json_auto_t *json = labelled_pod("a");
    struct pod *pod = answered_pod(json, "1 restore 4");
    struct pod_requests requests;
    struct order order;

    (void)state;
    assert_int_equal(protocol_read(pod, &rules, &requests, NULL), 0);
    order = order_of_pod(pod, &requests.list[0], &step_settings);
    assert_true(is_order_accepted(&order, json, &step_settings));
    other_class.node_class.without_gpus.digest++;
    assert_false(is_order_accepted(&order, json, &other_class));
    for (const char *const *answer = (const char *[]){"1 restore 5", "2 restore 4", "1 save", NULL};
         *answer; answer++) {
        set_answer(json, *answer);
        assert_false(is_order_accepted(&order, json, &step_settings));
    }
    set_answer(json, "1 restore 4");
    (void)json_object_set_new(json_array_get(kube_get(json, "spec", "containers"), 0), "image",
                              json_string("llm:2"));
    assert_false(is_order_accepted(&order, json, &step_settings));
    order_done(&order);
    pod_unref(pod);
}

/* Another container of the pod may be saved again, and so may a source of a PodSnapshot. */
static void test_journal_allows_one_source_for_each_container(void **state)
{
    json_auto_t *saved = json_pack("{sb ss}", "ok", 1, "container_id", "c1");
    struct order source = {.uid = (char *)"a", .container = (char *)"llm", .starts_source = true};
    struct order plain = {.uid = source.uid, .container = source.container};
    CLEANUP(outcome_done) struct outcome own = OUTCOME_INIT, other = OUTCOME_INIT;

    (void)state;
    outcome_add(&own, &source, &source, saved);
    assert_true(outcome_settle(&own, &source, "c1", NULL) < 0);
    assert_int_equal(outcome_settle(&own, &source, "c2", NULL), 0);
    outcome_add(&other, &plain, &source, saved);
    assert_int_equal(outcome_settle(&other, &plain, "c1", NULL), 0);
}

static void test_role_has_priority(void **state)
{
    const struct protocol_rules rules = agent_protocol_rules(&step_settings);
    CLEANUP(error_done) struct error error = ERROR_INIT;
    json_auto_t *json = labelled_pod("a");
    struct pod_requests requests;
    struct order order;
    struct pod *pod;

    (void)state;
    set_label(json, LABEL_ID_SNAPSHOT "=own");
    pod = answered_pod(json, "1 save");
    assert_int_equal(protocol_read(pod, &rules, &requests, NULL), 0);
    assert_int_equal(requests.count, 1);
    assert_string_equal(requests.list[0].id, "own");
    assert_true(protocol_check_auto(pod, &rules, &error) < 0);
    assert_string_equal(error.code, "auto-role");
    assert_false(order_of_cold_start(pod, &step_settings, &order));
    pod_unref(pod);
}

/* `key`: of the one operation that begins, or "". Replaces `order` with it. Takes the pod. */
static void expect_begun(struct node *node, struct pod *pod, const char *key, struct order *order)
{
    struct effect *effects =
        node_step(node, &(struct event){.kind = EVENT_POD, .key = pod->uid, .pod = pod});

    order_done(order);
    for (struct effect *effect = effects; effect; effect = effect->next) {
        if (effect->kind != EFFECT_BEGIN_OPERATION)
            continue;
        assert_null(order->key);
        *order = effect->order;
        effect->order = (struct order){0};
    }
    assert_string_equal(order->key ? order->key : "", key);
    effects_free(effects);
    pod_unref(pod);
}

/* A source with a role label. `by_hooks`: it has no control volume, and is not ready. */
static struct pod *plain_source(const char *uid, bool by_hooks)
{
    json_auto_t *json = labelled_pod(uid);

    set_label(json, LABEL_AUTO "=false");
    set_label(json, LABEL_SOURCE_SNAPSHOT "=true");
    set_label(json, LABEL_ID_SNAPSHOT "=own");
    set_container(json, "c1", "running", !by_hooks);
    if (by_hooks) {
        annotate(json, ANNOTATION_READY_BY, "hooks");
        (void)json_object_del(json_array_get(kube_get(json, "spec", "containers"), 0),
                              "volumeMounts");
    }
    return pod_read(json);
}

/* One capture at a time is allowed. */
static void test_waiting_sources_leave_room(void **state)
{
    json_auto_t *first = labelled_pod("a"), *second = labelled_pod("b");
    CLEANUP(order_done) struct order order = {0}, other = {0};
    struct agent_settings settings = step_settings;
    struct node node;

    (void)state;
    settings.prefetch_percent = 50;
    node = node_init(&settings);
    effects_free(node_step(&node, &(struct event){.kind = EVENT_JOURNAL_READ}));
    expect_begun(&node, answered_pod(first, "1 save"), "a.llm.capture.1", &order);
    expect_begun(&node, plain_source("c", true), "c.llm.capture.1", &other);
    assert_true(other.waits_for_ready && !other.signals && !other.starts_source);
    pod_unref(answered_pod(second, "1 restore 1"));
    (void)json_object_del(second, "status");
    expect_begun(&node, pod_read(second), "b.prefetch", &other);
    effects_free(
        node_step(&node, &(struct event){.kind = EVENT_OPERATION_SAVING, .order = &order}));
    assert_true(node.prefetch_cancelled);
    expect_begun(&node, plain_source("d", false), "", &other);
    expect_begun(&node, plain_source("e", true), "e.llm.capture.1", &other);
    node_done(&node);
    node = node_init(&step_settings);
    expect_begun(&node, answered_pod(first, "1 save"), "a.llm.capture.1", &order);
    expect_begun(&node, plain_source("d", false), "d.llm.capture.1", &other);
    node_done(&node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_source),
        cmocka_unit_test(test_second_id),
        cmocka_unit_test(test_next_container_names_the_copy),
        cmocka_unit_test(test_source_fails),
        cmocka_unit_test(test_source_is_replaced),
        cmocka_unit_test(test_restore_after_prefetch),
        cmocka_unit_test(test_restore_fails),
        cmocka_unit_test(test_outdated),
        cmocka_unit_test(test_waits_are_bounded),
        cmocka_unit_test(test_late_answer_without_api),
        cmocka_unit_test(test_cold_by_answer),
        cmocka_unit_test(test_agent_restarts),
        cmocka_unit_test(test_unfit_pods),
        cmocka_unit_test(test_executor_checks_id_and_answer),
        cmocka_unit_test(test_journal_allows_one_source_for_each_container),
        cmocka_unit_test(test_role_has_priority),
        cmocka_unit_test(test_waiting_sources_leave_room),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
