/* SPDX-License-Identifier: Apache-2.0 */
/* The executor accepts the orders that a pod asks for, and refuses all others. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "programs/agent/journal/outcome.h"
#include "programs/agent/requests/pod-order.h"

static const struct agent_settings settings = {.protocols = {true, true, true, true},
                                               .base_path = (char *)"/checkpoints",
                                               .kill_failed = true};

static struct pod *make_pod(const char *labels, const char *environment)
{
    char *text = text_format(
        "{\"metadata\": {\"name\": \"p\", \"namespace\": \"ns\", \"uid\": \"u-1\","
        " \"labels\": {%s}}, \"spec\": {\"containers\": [{\"name\": \"main\", \"env\": [%s]}]}}",
        labels, environment);
    json_t *json = json_loads(text, 0, NULL);
    struct pod *pod = pod_read(json);

    assert_non_null(pod);
    json_decref(json);
    free(text);
    return pod;
}

static struct order order_for(const struct pod *pod)
{
    const struct protocol_rules rules = agent_protocol_rules(&settings);
    struct pod_requests requests;

    (void)protocol_read(pod, &rules, &requests, NULL);
    assert_int_equal(requests.count, 1);
    return order_of_pod(pod, &requests.list[0], &settings);
}

static void expect_refused(struct order *order, const struct pod *pod)
{
    struct error error = ERROR_INIT;

    assert_true(order_check_pod(order, pod, &settings, &error) < 0);
    assert_string_equal(error.code, "pod-asks-not");
    error_done(&error);
}

#define SOURCE "\"nvidia.com/chrek-is-checkpoint-source\": \"true\", "
#define TARGET "\"nvidia.com/chrek-is-restore-target\": \"true\", "
#define ID "\"nvidia.com/chrek-checkpoint-hash\": \"mine\""

static void test_each_member(void **state)
{
    struct pod *pod = make_pod(TARGET ID, "");
    struct order order = order_for(pod);
    char **const members[] = {
        &order.namespace, &order.pod,        &order.uid,         &order.container, &order.id,
        &order.version,   &order.claim_path, &order.signal_file, &order.control,   &order.marker};

    (void)state;
    assert_int_equal(order_check_pod(&order, pod, &settings, NULL), 0);
    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        char *was = *members[i];

        *members[i] = (char *)"/theirs";
        expect_refused(&order, pod);
        *members[i] = was;
    }
    order.kind = ORDER_CAPTURE;
    expect_refused(&order, pod);
    order.kind = ORDER_NOTIFY;
    expect_refused(&order, pod);
    order.of_restore = true;
    assert_int_equal(order_check_pod(&order, pod, &settings, NULL), 0);
    order_done(&order);
    pod_unref(pod);
}

/* No order is valid for a pod without a request. */
static void test_other_pods(void **state)
{
    struct pod *asks = make_pod(SOURCE ID, ""), *silent = make_pod(ID, "");
    struct order order = order_for(asks);

    (void)state;
    expect_refused(&order, silent);
    order.kind = ORDER_NOTIFY;
    expect_refused(&order, silent);
    order.kill = true; /* no Job waits for it */
    assert_int_equal(order_check_pod(&order, asks, &settings, NULL), 0);
    assert_false(order.kill);
    order_done(&order);
    pod_unref(asks);
    pod_unref(silent);
}

/* The workload of an invalid request is notified of the mistake, and nothing else is done. */
static void test_mistake(void **state)
{
    struct pod *pod = make_pod(TARGET "\"nvidia.com/chrek-checkpoint-hash\": \"..\"", "");
    struct order order = order_for(pod);

    (void)state;
    assert_int_equal(order_check_pod(&order, pod, &settings, NULL), 0);
    assert_non_null(order.problem_code);
    assert_non_null(order.problem);
    order_done(&order);
    pod_unref(pod);
}

#define JOB                                                                                    \
    "\"ownerReferences\": [{\"kind\": \"Job\", \"apiVersion\": \"batch/v1\", \"name\": \"j\"," \
    " \"uid\": \"1\", \"controller\": true}]"

static struct pod *make_pod_of_job(void)
{
    json_t *json =
        json_loads("{\"metadata\": {\"name\": \"p\", \"namespace\": \"ns\", \"uid\": \"u-1\","
                   " \"labels\": {" SOURCE ID "}, " JOB "},"
                   " \"spec\": {\"containers\": [{\"name\": \"main\"}]}}",
                   0, NULL);
    struct pod *pod = pod_read(json);

    assert_non_null(pod);
    json_decref(json);
    return pod;
}

/* The result of an operation in container "c-1". */
static void add_result(struct outcome *outcome, const struct order *order, enum order_kind kind,
                       json_t *result)
{
    const struct order earlier = {.kind = kind, .uid = order->uid, .container = order->container};

    (void)json_object_set_new(result, "container_id", json_string("c-1"));
    outcome_add(outcome, order, &earlier, result);
    json_decref(result);
}

static json_t *failure(const char *code)
{
    return json_pack("{sb ss ss}", "ok", 0, "code", code, "message", "m");
}

/* The annotation of the pod comes before the setting of the agent. A restore is not rehearsed. */
static void test_rehearsal(void **state)
{
    static const struct {
        const char *labels, *annotation;
        bool by_default, wanted;
    } cases[] = {
        {SOURCE ID, NULL, false, false},    {SOURCE ID, NULL, true, true},
        {SOURCE ID, "true", false, true},   {SOURCE ID, "false", true, false},
        {SOURCE ID, "please", false, true}, /* better once too often */
        {TARGET ID, "true", true, false},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct agent_settings own = settings;
        struct pod *pod = make_pod(cases[i].labels, "");
        struct order order;

        own.rehearse = cases[i].by_default;
        if (cases[i].annotation)
            (void)json_object_set_new(pod->annotations, "nvidia.com/snapshot-rehearse",
                                      json_string(cases[i].annotation));
        order = order_for(pod);
        order.rehearse = !cases[i].wanted; /* the executor decides it again */
        assert_int_equal(order_check_pod(&order, pod, &own, NULL), 0);
        assert_int_equal(order.rehearse, cases[i].wanted);
        order_done(&order);
        pod_unref(pod);
    }
}

static int settle(const struct outcome *outcome, struct order *order, const struct pod *pod,
                  const char *container_id)
{
    int r = outcome_settle(outcome, order, container_id, NULL);

    return r < 0 ? r : order_check_pod(order, pod, &settings, NULL);
}

/* The journal and the pod decide whether a container is killed, not the order. */
static void test_end_of_capture(void **state)
{
    struct pod *pod = make_pod_of_job();
    struct order order = order_for(pod);
    struct outcome outcome = OUTCOME_INIT;

    (void)state;
    order.kind = ORDER_NOTIFY;
    order.kill = true;
    assert_int_equal(settle(&outcome, &order, pod, "c-1"), -EPERM);
    add_result(&outcome, &order, ORDER_CAPTURE, failure("interrupted"));
    add_result(&outcome, &order, ORDER_RESTORE, failure("criu-dump"));
    assert_int_equal(settle(&outcome, &order, pod, "c-1"), -EPERM);
    add_result(&outcome, &order, ORDER_CAPTURE, failure("criu-dump"));
    order.kill = false;
    order.success = true;
    order.problem = text_copy("a lie");
    assert_int_equal(settle(&outcome, &order, pod, "c-1"), 0);
    assert_true(order.kill && !order.success);
    assert_string_equal(order.problem, "m [criu-dump]");
    add_result(&outcome, &order, ORDER_CAPTURE, json_pack("{sb}", "ok", 1));
    for (int i = 0; i < 2; i++) {
        order.kill = true;
        order.success = i;
        assert_int_equal(settle(&outcome, &order, pod, "c-1"), 0);
        assert_true(!order.kill && order.success && !order.problem);
    }
    order.kind = ORDER_CAPTURE;
    assert_int_equal(settle(&outcome, &order, pod, "c-1"), -EPERM); /* once more */
    outcome_done(&outcome);
    order_done(&order);
    pod_unref(pod);
}

/* A pod with work of its own continues if a PodSnapshot can't save it. */
static void test_failure_for_pod_snapshot(void **state)
{
    struct pod *pod = make_pod_of_job();
    struct order order = order_for(pod);

    (void)state;
    order.kind = ORDER_NOTIFY;
    assert_int_equal(order_check_pod(&order, pod, &settings, NULL), 0);
    assert_true(order.kill);
    (void)json_object_set_new(pod->labels, "nvidia.com/snapshot-capture-eligible",
                              json_string("true"));
    /* Its metadata was copied from another pod. */
    assert_true(order_check_pod(&order, pod, &settings, NULL) < 0);
    (void)json_object_set_new(pod->annotations, "nvidia.com/snapshot-source-uid",
                              json_string(pod->uid));
    assert_int_equal(order_check_pod(&order, pod, &settings, NULL), 0);
    assert_false(order.kill);
    order_done(&order);
    pod_unref(pod);
}

static void test_any_image(void **state)
{
    static const char *const values[] = {"true", "1", "false", "yes"};

    (void)state;
    for (size_t i = 0; i < 4; i++) {
        struct pod *pod = make_pod(TARGET ID, "");
        struct order order;

        (void)json_object_set_new(pod->annotations, "nvidia.com/snapshot-skip-compat-check",
                                  json_string(values[i]));
        order = order_for(pod);
        order.any_image = i >= 2; /* the executor decides it again */
        assert_int_equal(order_check_pod(&order, pod, &settings, NULL), 0);
        assert_int_equal(order.any_image, i < 2);
        order_done(&order);
        pod_unref(pod);
    }
}

/* A restored container gets no failure and no second restore. Its successor does. */
static void test_end_of_restore(void **state)
{
    struct pod *pod = make_pod(TARGET ID, "");
    struct order order = order_for(pod);
    struct outcome outcome = OUTCOME_INIT;

    (void)state;
    add_result(&outcome, &order, ORDER_RESTORE, failure("criu-failed"));
    assert_int_equal(settle(&outcome, &order, pod, "c-1"), 0);
    add_result(&outcome, &order, ORDER_RESTORE, json_pack("{sb}", "ok", 1));
    for (int i = 0; i < 2; i++) {
        order.kind = i ? ORDER_NOTIFY : ORDER_RESTORE;
        order.of_restore = i;
        assert_int_equal(settle(&outcome, &order, pod, "c-1"), -EPERM);
        assert_int_equal(settle(&outcome, &order, pod, "c-2"), 0);
        assert_true(order.kill && !order.success);
    }
    outcome_done(&outcome);
    order_done(&order);
    pod_unref(pod);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_member),
        cmocka_unit_test(test_other_pods),
        cmocka_unit_test(test_mistake),
        cmocka_unit_test(test_end_of_capture),
        cmocka_unit_test(test_end_of_restore),
        cmocka_unit_test(test_rehearsal),
        cmocka_unit_test(test_failure_for_pod_snapshot),
        cmocka_unit_test(test_any_image),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
