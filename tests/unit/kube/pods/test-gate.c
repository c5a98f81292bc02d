/* SPDX-License-Identifier: Apache-2.0 */
/* The startup probe of pods with hooks, and pods with the label. JSON in this file has ' instead of
 * ". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/pods/engine.h"
#include "kube/pods/gate.h"
#include "kube/pods/shape.h"
#include "kube/pods/start.h"
#include "kube/pods/waiting.h"

#define VLLM "'annotations':{'" ANNOTATION_ENGINE "':'vllm'}"
#define HTTP "'httpGet':{'port':80,'path':'/a'}"

static const struct pod_shape shape = {.id = "one", .agent_image = "agent"};

static json_t *make_pod(const char *metadata, const char *container)
{
    CLEANUP(free_ptr)
    char *text =
        text_format("{'metadata':{%s},'spec':{'containers':[{'name':'web','ports':[{'name':"
                    "'api','containerPort':81}]%s%s},{'name':'side'}]}}",
                    metadata, *container ? "," : "", container);
    json_t *pod;

    for (char *quote = text; (quote = strchr(quote, '\''));)
        *quote = '"';
    pod = json_loads(text, 0, NULL);
    assert_non_null(pod);
    return pod;
}

static json_t *first_container(const json_t *pod)
{
    return json_array_get(kube_get(pod, "spec", "containers"), 0);
}

static const char *variable_of(const json_t *pod, const char *name)
{
    return kube_text(kube_find(kube_get(first_container(pod), "env"), "name", name), "value");
}

/* The arguments after --probe, with '|' between them. */
static void expect_arguments(const json_t *pod, const char *expected)
{
    const json_t *command = kube_get(first_container(pod), "startupProbe", "exec", "command");
    CLEANUP(buffer_done) struct buffer joined = BUFFER_INIT(1000);

    assert_non_null(gate_kind(first_container(pod)));
    for (size_t i = 2; i < json_array_size(command); i++)
        (void)buffer_printf(&joined, "%s%s", i > 2 ? "|" : "",
                            json_string_value(json_array_get(command, i)));
    assert_string_equal(joined.data, expected);
}

static void test_probes(void **state)
{
    static const struct {
        const char *container, *arguments;
        int64_t failures, timeout, liveness_delay;
    } rows[] = {
        {"", "none", INT32_MAX, 3, 0},
        {"'readinessProbe':{'httpGet':{'port':'api','path':'$(A)','httpHeaders':[{'name':'K',"
         "'value':'$$:'}]},'timeoutSeconds':5,'initialDelaySeconds':9}",
         "http||81|/$$(A)|K:$$$$:", INT32_MAX, 7, 0},
        {"'livenessProbe':{'exec':{'command':['a','$(B)']},'initialDelaySeconds':60}",
         "exec|a|$(B)", 1890, 3, 60},
        {"'readinessProbe':{" HTTP "},'livenessProbe':{" HTTP "}", "http||80|/a", 1830, 3, 0},
        {"'readinessProbe':{" HTTP "},'livenessProbe':{'tcpSocket':{'port':80}}", "http||80|/a",
         INT32_MAX, 3, 0},
        {"'startupProbe':{'tcpSocket':{'port':1,'host':'::1'},'failureThreshold':720},"
         "'livenessProbe':{" HTTP "}",
         "tcp|::1|1", 9000, 3, 0},
        {"'startupProbe':{'httpGet':{'port':1,'scheme':'HTTPS'}},'livenessProbe':{" HTTP "}",
         "tcp||1", 1830, 3, 30},
        {"'startupProbe':{'grpc':{'port':1}},'livenessProbe':{" HTTP ",'initialDelaySeconds':99}",
         "tcp||1", 1830, 3, 99},
        {"'startupProbe':{'httpGet':{'port':1,'host':'db'}},'livenessProbe':{" HTTP "}",
         "http||80|/a", 1830, 3, 30},
        {"'livenessProbe':{'tcpSocket':{'port':'unknown'}}", "none", INT32_MAX, 3, 0},
        {"'startupProbe':{" HTTP ",'periodSeconds':2147483647,'timeoutSeconds':2147483647}",
         "http||80|/a", INT32_MAX, INT32_MAX, 0},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        json_auto_t *pod = make_pod("", rows[i].container), *once = NULL;
        const json_t *container;

        assert_int_equal(pod_shape_auto(pod, &shape, NULL), 0);
        container = first_container(pod);
        expect_arguments(pod, rows[i].arguments);
        assert_int_equal(kube_number(container, "startupProbe", "failureThreshold"),
                         rows[i].failures);
        assert_int_equal(kube_number(container, "startupProbe", "timeoutSeconds"), rows[i].timeout);
        assert_int_equal(kube_number(container, "livenessProbe", "initialDelaySeconds"),
                         rows[i].liveness_delay);
        assert_null(kube_get(container, "readinessProbe", "initialDelaySeconds"));
        once = json_deep_copy(pod);
        assert_int_equal(pod_shape_auto(pod, &shape, NULL), 0);
        assert_true(json_equal(pod, once));
    }
}

static void test_own_probe_comes_back(void **state)
{
    static const char *const containers[] = {
        "'readinessProbe':{" HTTP "}",
        "'startupProbe':{'httpGet':{'host':'10.0.0.1','port':80,'path':'/$(A)$$','httpHeaders':[{"
        "'name':'K','value':'a:b'}]},'periodSeconds':1,'failureThreshold':50,'timeoutSeconds':4}",
        "'startupProbe':{'exec':{'command':['a','$$']},'periodSeconds':1,'failureThreshold':5,"
        "'timeoutSeconds':1}"};

    (void)state;
    for (size_t i = 0; i < sizeof containers / sizeof containers[0]; i++) {
        json_auto_t *pod = make_pod("", containers[i]), *before = json_deep_copy(pod);

        assert_int_equal(pod_shape_auto(pod, &shape, NULL), 0);
        start_undo(json_object_get(pod, "spec"));
        for (size_t k = 0; k < 2; k++)
            (void)json_object_del(first_container(pod), k ? "env" : "volumeMounts");
        assert_true(json_equal(first_container(pod), first_container(before)));
    }
}

/* Also a command that sleeps, and a placeholder, which may be too old to have the gate. */
static void test_label(void **state)
{
    static const char *const commands[][2] = {{"'command':['sleep','9']", ENTRYPOINT_INJECTED},
                                              {"'command':['" ENTRYPOINT "']", ENTRYPOINT}};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        json_auto_t *pod = make_pod(VLLM, commands[i][0]);
        const json_t *init, *copy;

        assert_int_equal(pod_shape_auto(pod, &shape, NULL), 0);
        assert_int_equal(json_object_size(kube_get(pod, "metadata", "labels")), 1);
        assert_string_equal(kube_annotation(pod, ANNOTATION_TARGETS), "web");
        assert_string_equal(
            json_string_value(json_array_get(kube_get(first_container(pod), "command"), 0)),
            commands[i][1]);
        init = json_array_get(kube_get(pod, "spec", "initContainers"), 0);
        assert_string_equal(
            kube_text(kube_find(kube_get(init, "env"), "name", "NVIDIA_VISIBLE_DEVICES"), "value"),
            "void");
        copy = kube_get(init, "command");
        assert_true(text_ends_with(json_string_value(json_array_get(copy, 3)), "gpumem.so"));
        assert_null(variable_of(pod, "VLLM_NO_USAGE_STATS"));
        start_undo(json_object_get(pod, "spec"));
        assert_int_equal(json_array_size(kube_get(first_container(pod), "volumeMounts")), 1);
    }
}

static void test_label_is_refused(void **state)
{
    static const char *const rows[][3] = {
        {"'labels':{'" LABEL_TARGET_CHREK "':'true'}", "", "pod-shape"},
        {"'annotations':{'" ANNOTATION_RESTORE_FROM "':'a'}", "", "pod-shape"},
        {"'annotations':{'" ANNOTATION_TARGETS "':'web,side'}", "", "pod-shape"},
        {"", "'env':[{'name':'LD_AUDIT','value':'own.so'}]", "pod-shape"},
        {"", "'volumeMounts':[{'name':'a','mountPath':'/snapshot-control/a'}]", "pod-shape"},
        {"'annotations':{'" ANNOTATION_ENGINE "':'steam'}", "", "engine-unknown"},
        {"'annotations':{'" ANNOTATION_PROFILE "':'a: ['}", "", "profile-invalid"},
        {"'annotations':{'" ANNOTATION_PROFILE "':'{ready: [], ready: []}'}", "",
         "profile-invalid"}};

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        json_auto_t *pod = make_pod(rows[i][0], rows[i][1]), *before = json_deep_copy(pod);
        CLEANUP(error_done) struct error error = ERROR_INIT;

        assert_true(pod_shape_auto(pod, &shape, &error) < 0);
        assert_string_equal(error.code, rows[i][2]);
        assert_true(json_equal(pod, before));
    }
}

static void test_engine_of_source_and_target(void **state)
{
    static const char container[] = "'command':['vllm','serve'],'readinessProbe':{" HTTP "},"
                                    "'env':[{'name':'HF_HUB_DISABLE_TELEMETRY','value':'own'}]";
    const char *const names[] = {"web", NULL};
    const struct pod_shape of_web = {.id = "one", .agent_image = "agent", .containers = names};
    json_auto_t *source = make_pod("'annotations':{'" ANNOTATION_ENGINE "':'auto'}", container);
    json_auto_t *target = json_deep_copy(source), *asleep = json_deep_copy(source);
    json_auto_t *plain = make_pod("'annotations':{'" ANNOTATION_ENGINE "':'none'}", container);

    (void)state;
    assert_int_equal(pod_shape_source(source, &of_web, POD_READY_BY_HOOKS, NULL, NULL), 0);
    assert_string_equal(kube_annotation(source, ANNOTATION_READY_BY), "hooks");
    assert_null(kube_get(first_container(source), "readinessProbe"));
    assert_string_equal(variable_of(source, "VLLM_NO_USAGE_STATS"), "1");
    assert_string_equal(variable_of(source, "HF_HUB_DISABLE_TELEMETRY"), "own");
    assert_int_equal(pod_shape_target(target, &of_web, POD_START_INJECT, NULL), 0);
    assert_string_equal(variable_of(target, "VLLM_NO_USAGE_STATS"), "1");
    expect_arguments(target, "http||80|/a");
    assert_int_equal(pod_shape_target(asleep, &of_web, POD_START_ASLEEP, NULL), 0);
    assert_null(kube_get(first_container(asleep), "startupProbe", "httpGet"));
    assert_int_equal(pod_shape_target(plain, &of_web, POD_START_INJECT, NULL), 0);
    assert_non_null(kube_get(first_container(plain), "startupProbe", "httpGet"));
    assert_null(variable_of(plain, "VLLM_NO_USAGE_STATS"));
}

static void test_default_engine(void **state)
{
    static const char *const rows[][2] = {
        {"", NULL},
        {"'labels':{'" LABEL_AUTO "':'true'}", ENGINE_AUTO},
        {"'labels':{'" LABEL_AUTO "':'true','" LABEL_ID_SNAPSHOT "':'a'}", NULL},
        {"'labels':{'" LABEL_AUTO "':'true'}," VLLM, "vllm"}};

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        json_auto_t *pod = make_pod(rows[i][0], "");
        CLEANUP(pod_engine_done) struct pod_engine engine = {0};

        assert_int_equal(pod_engine_read(pod, &engine, NULL), 0);
        assert_true(text_equal(engine.choice.name, rows[i][1]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_probes),
        cmocka_unit_test(test_own_probe_comes_back),
        cmocka_unit_test(test_label),
        cmocka_unit_test(test_label_is_refused),
        cmocka_unit_test(test_engine_of_source_and_target),
        cmocka_unit_test(test_default_engine),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
