/* SPDX-License-Identifier: Apache-2.0 */
/* What an agent accepts when it restores into a pod, and where its records and logs are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "programs/agent/operations/operation.h"

static struct container_restore_request request_with(const struct agent_settings *settings)
{
    struct order order = {.kind = ORDER_RESTORE, .id = (char *)"one"};
    struct operation operation = {.order = &order, .settings = settings};

    return operation_restore_request(&operation, "one");
}

/* Several replicas write to one log on a shared volume, as with `server > /shared/server.log`. */
static void test_shared_log(void **state)
{
    const struct agent_settings strict = {.append_output = false}, shared = {.append_output = true};

    (void)state;
    assert_false(request_with(&strict).append_output);
    assert_true(request_with(&shared).append_output);
}

static void test_changed_files(void **state)
{
    const struct agent_settings strict = {.any_files = false}, any = {.any_files = true};

    (void)state;
    assert_false(request_with(&strict).any_files);
    assert_true(request_with(&any).any_files);
}

/* Pods can write to the store. A record there could pass off any process as a workload, and CRIU
 * would enter its namespaces with the rights of the agent. The store may also be read-only, or on a
 * server that maps root to another user, so the logs can't be there either. */
static void test_records_and_logs_are_not_in_the_store(void **state)
{
    const struct agent_settings settings = {.state_directory = (char *)"/run/agent"};
    struct order order = {.kind = ORDER_CAPTURE, .id = (char *)"one"};
    struct operation operation = {.order = &order, .settings = &settings};

    (void)state;
    assert_string_equal(operation_capture_request(&operation, NULL).state, "/run/agent");
    assert_string_equal(operation_restore_request(&operation, "one").options.state, "/run/agent");
    assert_null(operation_restore_request(&operation, "one").options.logs);
}

/* The key for the engine's API may be among the variables that differ. */
static void test_variables_for_hooks(void **state)
{
    const struct agent_settings settings = {.any_image = false};
    json_auto_t *spec = json_pack("{s{s[s]}}", "process", "env", "KEY=new");
    json_auto_t *pod =
        json_pack("{s{s{ss}}}", "metadata", "annotations", ANNOTATION_TEMPLATE_CHECK, "refuse");
    struct order order = {.kind = ORDER_RESTORE, .container = (char *)"main"};
    struct operation operation = {
        .order = &order, .settings = &settings, .pod = pod, .container = {.spec = spec}};

    (void)state;
    assert_non_null(operation_restore_request(&operation, "one").options.hooks.environment);
    (void)json_object_set_new(kube_get(pod, "metadata", "annotations"), ANNOTATION_MAY_DIFFER,
                              json_string("KEY"));
    assert_null(operation_restore_request(&operation, "one").options.hooks.environment);
}

static void test_wait_for_the_store(void **state)
{
    static const struct {
        enum order_kind kind;
        int cold_seconds; /* -1: the pod has no label */
        unsigned setting;
        struct store_wait expected;
    } rows[] = {
        {ORDER_RESTORE, 1, 0, {10, 10}},     {ORDER_RESTORE, 50, 0, {25, 25}},
        {ORDER_RESTORE, 900, 0, {120, 120}}, {ORDER_RESTORE, 0, 0, {20, 20}},
        {ORDER_RESTORE, 900, 7, {7, 7}},     {ORDER_PREFETCH, 50, 0, {25, 25}},
        {ORDER_CAPTURE, 1, 0, {20, 10}},     {ORDER_CAPTURE, 100, 0, {50, 50}},
        {ORDER_RESTORE, -1, 0, {20, 0}},     {ORDER_RESTORE, -1, 7, {7, 0}},
        {ORDER_CAPTURE, -1, 7, {0, 0}},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const bool labelled = rows[i].cold_seconds >= 0;
        const struct order order = {.kind = rows[i].kind,
                                    .starts_source = labelled && rows[i].kind == ORDER_CAPTURE};
        const struct auto_answer answer = {.cold_seconds = (unsigned)rows[i].cold_seconds};
        const struct agent_settings settings = {.store_timeout_sec = rows[i].setting};
        struct store_wait wait = operation_store_wait(&order, labelled ? &answer : NULL, &settings);

        assert_int_equal(wait.timeout, rows[i].expected.timeout);
        assert_int_equal(wait.outage, rows[i].expected.outage);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_shared_log),
        cmocka_unit_test(test_wait_for_the_store),
        cmocka_unit_test(test_changed_files),
        cmocka_unit_test(test_variables_for_hooks),
        cmocka_unit_test(test_records_and_logs_are_not_in_the_store),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
