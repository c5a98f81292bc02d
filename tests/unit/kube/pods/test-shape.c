/* SPDX-License-Identifier: Apache-2.0 */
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
#include "kube/pods/shape.h"
#include "kube/pods/waiting.h"

static const struct pod_shape shape = {.id = "one", .seccomp_profile = "profiles/p.json"};

static json_t *parse(const char *text)
{
    json_t *tree = json_loads(text, 0, NULL);

    assert_non_null(tree);
    return tree;
}

static json_t *container_of(const json_t *pod, size_t position)
{
    return json_array_get(kube_get(pod, "spec", "containers"), position);
}

static json_t *init_container_of(const json_t *pod)
{
    return json_array_get(kube_get(pod, "spec", "initContainers"), 0);
}

/* An element of the member `command`. */
static const char *word(const json_t *object, size_t position)
{
    return json_string_value(json_array_get(kube_get(object, "command"), position));
}

static json_t *worker(void)
{
    return parse(
        "{\"metadata\": {\"labels\": {\"app\": \"w\"}}, \"spec\": {\"containers\": ["
        "{\"name\": \"side\", \"image\": \"s\"}, {\"name\": \"main\", \"image\": \"i\","
        " \"command\": [\"python3\", \"-m\", \"server\"], \"args\": [\"--fast\"],"
        " \"livenessProbe\": {\"httpGet\": {\"port\": 80}, \"initialDelaySeconds\": 60}}]}}");
}

static const char *variable(const json_t *container, const char *name)
{
    const json_t *variables = json_object_get(container, "env"), *entry;
    size_t i;

    json_array_foreach(variables, i, entry)
    {
        if (text_equal(kube_text(entry, "name"), name))
            return kube_text(entry, "value");
    }
    return NULL;
}

static void test_source(void **state)
{
    json_t *pod = worker(), *once;
    const json_t *main_container;

    (void)state;
    assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_FILE, "8Gi", NULL), 0);
    main_container = container_of(pod, 1);
    assert_string_equal(kube_label(pod, LABEL_SOURCE_SNAPSHOT), "true");
    assert_string_equal(kube_label(pod, LABEL_ID_SNAPSHOT), "one");
    assert_string_equal(kube_label(pod, "app"), "w");
    assert_string_equal(kube_annotation(pod, ANNOTATION_TARGETS), "main");
    assert_null(kube_annotation(pod, ANNOTATION_VERSION));
    /* No Service sends requests to a pod that is about to be frozen. */
    assert_int_equal(json_array_size(kube_get(pod, "spec", "readinessGates")), 1);
    assert_string_equal(kube_label(pod, "sidecar.istio.io/inject"), "false");
    assert_string_equal(kube_annotation(pod, "sidecar.istio.io/inject"), "false");
    assert_string_equal(kube_text(pod, "spec", "restartPolicy"), "Never");
    assert_string_equal(
        kube_text(pod, "spec", "securityContext", "seccompProfile", "localhostProfile"),
        "profiles/p.json");
    assert_string_equal(variable(main_container, VARIABLE_CONTROL), CONTROL_DIRECTORY);
    assert_null(kube_get(main_container, "livenessProbe"));
    assert_non_null(kube_get(main_container, "readinessProbe", "exec"));
    assert_int_equal(json_array_size(kube_get(main_container, "volumeMounts")), 2);
    assert_int_equal(json_array_size(kube_get(pod, "spec", "volumes")), 2);
    assert_null(kube_get(container_of(pod, 0), "volumeMounts")); /* the other one is left alone */
    once = json_deep_copy(pod);
    assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_FILE, "8Gi", NULL), 0);
    assert_true(json_equal(pod, once));
    json_decref(once);
    json_decref(pod);
}

static void test_target(void **state)
{
    json_t *pod = worker(), *once;
    const json_t *main_container, *command;

    (void)state;
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ENTRYPOINT, NULL), 0);
    main_container = container_of(pod, 1);
    command = kube_get(main_container, "command");
    assert_string_equal(kube_label(pod, LABEL_TARGET_SNAPSHOT), "true");
    assert_int_equal(json_array_size(command), 4);
    assert_string_equal(json_string_value(json_array_get(command, 0)),
                        "/usr/local/bin/restore-entrypoint");
    assert_string_equal(json_string_value(json_array_get(command, 1)), "python3");
    assert_int_equal(json_array_size(kube_get(main_container, "args")), 1);
    assert_int_equal(kube_number(main_container, "startupProbe", "httpGet", "port"), 80);
    once = json_deep_copy(pod);
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ENTRYPOINT, NULL), 0);
    assert_true(json_equal(pod, once));
    json_decref(once);
    json_decref(pod);
}

/* The pod has its own value for one variable of the profile. `annotation` may be NULL. */
static json_t *pod_with_script(const char *script, const char *annotation, const char *value)
{
    json_t *annotations = annotation ? json_pack("{ss}", annotation, value) : json_object();

    return json_pack("{s{so} s{s[{ss s[ss] s[s] s[{ss ss}]}]}}", "metadata", "annotations",
                     annotations, "spec", "containers", "name", "main", "command", "/bin/sh", "-c",
                     "args", script, "env", "name", "NCCL_IB_DISABLE", "value", "0");
}

static void test_job_of_a_dynamo_worker(void **state)
{
    static const struct {
        const char *script, *engine;
        enum pod_readiness readiness;
        bool has_variables;
    } cases[] = {{"python3 -m dynamo.vllm -tp 2", NULL, POD_READY_BY_FILE, true},
                 {"python3 -m dynamo.sglang", "auto", POD_READY_BY_HOOKS, true},
                 {"./start.sh", "dynamo.vllm", POD_READY_BY_HOOKS, true},
                 {"python3 -m dynamo.vllm", "none", POD_READY_BY_FILE, false},
                 {"vllm serve m --nnodes 2", NULL, POD_READY_BY_FILE, false}};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *pod = pod_with_script(
            cases[i].script, cases[i].engine ? ANNOTATION_ENGINE : NULL, cases[i].engine);
        const json_t *container;

        assert_int_equal(pod_shape_source(pod, &shape, cases[i].readiness, NULL, NULL), 0);
        container = container_of(pod, 0);
        assert_int_equal(text_equal(variable(container, "TORCH_SYMM_MEM_DISABLE_MULTICAST"), "1"),
                         cases[i].has_variables);
        assert_string_equal(variable(container, "NCCL_IB_DISABLE"), "0");
        assert_non_null(
            strstr(word(kube_get(container, "readinessProbe", "exec"), 2), SENTINEL_READY));
        assert_null(kube_annotation(pod, ANNOTATION_READY_BY));
    }
}

static void test_no_job_for_a_worker_with_a_connector(void **state)
{
    static const char nixl[] = "python3 -m dynamo.vllm --kv-transfer-config '{NixlConnector}'";
    static const struct {
        const char *script, *annotation, *value;
        bool refused;
    } cases[] = {{nixl, NULL, NULL, true},
                 {nixl, ANNOTATION_PROFILE, "port: 80", true},
                 {nixl, ANNOTATION_PROFILE, "unsupported: null", false},
                 {nixl, ANNOTATION_ENGINE, "none", false},
                 {"python3 -m dynamo.vllm --nnodes 2", ANNOTATION_GROUP_SIZE, "2", false},
                 {"python3 -m dynamo.vllm --kv-transfer-config $KV", NULL, NULL, false}};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *pod = pod_with_script(cases[i].script, cases[i].annotation, cases[i].value);
        CLEANUP(error_done) struct error error = ERROR_INIT;

        assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_FILE, NULL, &error) < 0,
                         cases[i].refused);
        assert_int_equal(error_is(&error, "engine-unsupported"), cases[i].refused);
    }
}

static void test_no_job_for_a_worker_that_a_variable_would_end(void **state)
{
    static const struct {
        const char *script, *value;
        bool refused;
    } cases[] = {{"python3 -m dynamo.vllm", "true", true},
                 {"python3 -m dynamo.vllm", "false", false},
                 {"python3 -m dynamo.vllm", "$(OTHER)", false},
                 {"python3 -m dynamo.vllm", NULL, false},
                 {"DYN_VLLM_HEADLESS=0 python3 -m dynamo.vllm", "true", false},
                 {"./start.sh", "true", false}};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *pod = pod_with_script(cases[i].script, ANNOTATION_ENGINE, "dynamo.vllm");
        CLEANUP(error_done) struct error error = ERROR_INIT;

        json_array_append_new(
            json_object_get(container_of(pod, 0), "env"),
            json_pack("{ss ss*}", "name", "DYN_VLLM_HEADLESS", "value", cases[i].value));
        assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_FILE, NULL, &error) < 0,
                         cases[i].refused);
        assert_int_equal(error_is(&error, "engine-unsupported"), cases[i].refused);
    }
}

static void test_own_seccomp_profile(void **state)
{
    json_t *pod = parse("{\"spec\": {\"securityContext\": {\"seccompProfile\": {\"type\": "
                        "\"RuntimeDefault\"}}, \"containers\": [{\"name\": \"a\"}]}}");

    (void)state;
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ENTRYPOINT, NULL), 0);
    assert_string_equal(kube_text(pod, "spec", "securityContext", "seccompProfile", "type"),
                        "RuntimeDefault");
    json_decref(pod);
}

/* Shapes a container with these probes, and returns it. The caller frees it. */
static json_t *shape_probes(const char *probes)
{
    CLEANUP(free_ptr)
    char *text = text_format("{\"spec\": {\"containers\": [{\"name\": \"a\", \"command\": "
                             "[\"/usr/local/bin/restore-entrypoint\", \"x\"], %s}]}}",
                             probes);
    json_t *pod = parse(text), *container;

    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ENTRYPOINT, NULL), 0);
    container = json_incref(container_of(pod, 0));
    json_decref(pod);
    return container;
}

/* `kubectl get pod` prints what an earlier checkpoint or restore has added to a pod. */
static void test_manifest_of_earlier_pod(void **state)
{
    static const struct pod_shape other = {.id = "two"}, chosen = {.id = "two", .version = "7"};
    json_t *pod = worker();

    (void)state;
    assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_FILE, NULL, NULL), 0);
    (void)json_object_set_new(kube_get(pod, "metadata", "annotations"), ANNOTATION_VERSION,
                              json_string("3"));
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ASLEEP, NULL), 0);
    assert_null(kube_label(pod, LABEL_SOURCE_SNAPSHOT));
    assert_string_equal(kube_annotation(pod, ANNOTATION_VERSION), "3");
    assert_int_equal(json_array_size(kube_get(pod, "spec", "readinessGates")), 0);
    assert_null(kube_get(container_of(pod, 1), "readinessProbe"));

    (void)json_object_set_new(kube_get(pod, "metadata", "annotations"),
                              ANNOTATION_RESTORE_STATUS ".main", json_string("completed"));
    assert_int_equal(pod_shape_target(pod, &other, POD_START_ASLEEP, NULL), 0);
    assert_string_equal(kube_label(pod, LABEL_ID_SNAPSHOT), "two");
    assert_null(kube_annotation(pod, ANNOTATION_VERSION)); /* it was one of the other snapshot */
    assert_null(kube_annotation(pod, ANNOTATION_RESTORE_STATUS ".main"));
    assert_int_equal(pod_shape_target(pod, &chosen, POD_START_ASLEEP, NULL), 0);
    assert_string_equal(kube_annotation(pod, ANNOTATION_VERSION), "7");

    assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_PROBE, NULL, NULL), 0);
    assert_null(kube_label(pod, LABEL_TARGET_SNAPSHOT));
    assert_string_equal(kube_label(pod, LABEL_ID_SNAPSHOT), "one");
    json_decref(pod);
}

/* A restored pod is ready as soon as it answers: the kubelet counts every delay from the start of
 * the container. What the delays were for, a slow cold start, is up to the startup probe. */
static void test_probes_without_delay(void **state)
{
    static const char *const kinds[] = {"startupProbe", "livenessProbe", "readinessProbe"};
    static const char others[] =
        "\"livenessProbe\": {\"httpGet\": {\"port\": 2}, \"initialDelaySeconds\": 60},"
        "\"readinessProbe\": {\"httpGet\": {\"port\": 3}, \"initialDelaySeconds\": 70,"
        " \"successThreshold\": 2}";
    static const struct {
        const char *startup;
        int port, seconds; /* of the startup probe that follows */
    } cases[] = {
        {"\"startupProbe\": {\"httpGet\": {\"port\": 1}, \"initialDelaySeconds\": 50},", 1, 1800},
        {"\"startupProbe\": {\"httpGet\": {\"port\": 1}, \"failureThreshold\": 720},", 1, 7200},
        {"", 2, 1800},
        /* It would succeed before a cold start is over. */
        {"\"startupProbe\": {\"exec\": {\"command\": "
         "[\"/usr/local/bin/restore-entrypoint\", \"--has-started\"]}},",
         2, 1800},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        CLEANUP(free_ptr) char *probes = text_format("%s%s", cases[i].startup, others);
        json_t *container = shape_probes(probes);

        assert_int_equal(kube_number(container, "startupProbe", "httpGet", "port"), cases[i].port);
        assert_int_equal(kube_number(container, "startupProbe", "failureThreshold"),
                         cases[i].seconds);
        assert_int_equal(kube_number(container, "readinessProbe", "successThreshold"), 2);
        for (size_t k = 0; k < 3; k++)
            assert_null(
                json_object_get(json_object_get(container, kinds[k]), "initialDelaySeconds"));
        json_decref(container);
    }
}

/* An image whose own entry point waits: nothing names its command here. */
static void test_target_without_command(void **state)
{
    json_t *pod = parse("{\"spec\": {\"containers\": [{\"name\": \"a\"}]}}");

    (void)state;
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ENTRYPOINT, NULL), 0);
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_WAIT), "true");
    assert_null(kube_get(container_of(pod, 0), "command"));
    json_decref(pod);
    pod = parse("{\"spec\": {\"containers\": [{\"name\": \"a\", \"args\": [\"x\"]}]}}");
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ASLEEP, NULL), 0);
    /* The script ignores its arguments, but the agent compares them with those of the snapshot. */
    assert_int_equal(json_array_size(kube_get(container_of(pod, 0), "command")), 4);
    assert_int_equal(json_array_size(kube_get(container_of(pod, 0), "args")), 1);
    json_decref(pod);
}

/* Whoever writes the entry point into a manifest wants a cold start. */
static void test_target_that_waits(void **state)
{
    json_t *pod = parse("{\"metadata\": {\"annotations\": "
                        "{\"nvidia.com/snapshot-target-containers\": \"a, b\"}}, \"spec\": "
                        "{\"containers\": [{\"name\": \"a\", \"command\": "
                        "[\"/usr/local/bin/restore-entrypoint\", \"x\"]}, {\"name\": \"b\"}]}}");

    (void)state;
    assert_int_equal(pod_shape_target(pod, &shape, POD_START_ASLEEP, NULL), 0);
    assert_int_equal(json_array_size(kube_get(container_of(pod, 0), "command")), 2);
    assert_string_equal(json_string_value(json_array_get(
                            kube_get(container_of(pod, 0), "startupProbe", "exec", "command"), 0)),
                        "/usr/local/bin/restore-entrypoint");
    assert_string_equal(
        json_string_value(json_array_get(kube_get(container_of(pod, 1), "command"), 0)), "sh");
    assert_string_equal(kube_annotation(pod, ANNOTATION_TARGETS), "a, b");
    json_decref(pod);
}

static void test_several_targets(void **state)
{
    static const char *const both[] = {"main", "side", NULL};
    const struct pod_shape of_both = {.id = "one", .containers = both, .claim = "snapshots"};
    json_t *pod = worker();

    (void)state;
    assert_int_equal(pod_shape_target(pod, &of_both, POD_START_ASLEEP, NULL), 0);
    assert_string_equal(kube_annotation(pod, ANNOTATION_TARGETS), "main,side");
    assert_int_equal(json_array_size(kube_get(pod, "spec", "volumes")), 2);
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(json_array_size(kube_get(container_of(pod, i), "volumeMounts")), 2);
    json_decref(pod);
}

static void expect_refusal(const char *text, const struct pod_shape *refused, bool source)
{
    json_t *pod = parse(text), *before = json_deep_copy(pod);
    struct error error = ERROR_INIT;
    int r = source ? pod_shape_source(pod, refused, POD_READY_BY_FILE, NULL, &error)
                   : pod_shape_target(pod, refused, POD_START_ENTRYPOINT, &error);

    assert_true(r < 0);
    assert_true(error_is(&error, "pod-shape"));
    assert_true(json_equal(pod, before));
    error_done(&error);
    json_decref(before);
    json_decref(pod);
}

static void test_refusals(void **state)
{
    static const char *const unknown[] = {"other", NULL}, *const two[] = {"a", "b", NULL};
    static const char *const first[] = {"a", NULL};
    const struct pod_shape of_first = {.id = "one", .containers = first};
    const struct pod_shape of_unknown = {.id = "one", .containers = unknown};
    const struct pod_shape of_two = {.id = "one", .containers = two};

    (void)state;
    expect_refusal("{\"spec\": {\"containers\": [{\"name\": \"a\"}, {\"name\": \"b\"}]}}", &shape,
                   true);
    expect_refusal("{\"spec\": {\"containers\": [{\"name\": \"a\"}, {\"name\": \"b\"}]}}", &of_two,
                   true);
    expect_refusal("{\"spec\": {\"containers\": [{\"name\": \"a\"}]}}", &of_unknown, false);
    expect_refusal("{\"spec\": {}}", &shape, false);
    /* The manifest selects another container. */
    expect_refusal("{\"metadata\": {\"annotations\": {\"nvidia.com/snapshot-target-containers\": "
                   "\"b\"}}, \"spec\": {\"containers\": [{\"name\": \"a\"}, {\"name\": \"b\"}]}}",
                   &of_first, false);
    expect_refusal("{\"spec\": {\"containers\": [{\"name\": \"a\", \"volumeMounts\": [{\"name\": "
                   "\"x\", \"mountPath\": \"/snapshot-control\"}]}]}}",
                   &shape, true);
}

static json_t *gpu_worker(const char *variables)
{
    CLEANUP(free_ptr)
    char *text = text_format("{\"spec\": {\"containers\": [{\"name\": \"main\", \"image\": \"i\", "
                             "\"securityContext\": {\"runAsUser\": 7}, \"env\": [%s], "
                             "\"resources\": {\"limits\": {\"nvidia.com/gpu\": 1}}}]}}",
                             variables);

    return parse(text);
}

static void test_gpu_library(void **state)
{
    const struct pod_shape with_library = {.id = "one", .gpu_library_image = "agent:1"};
    json_t *pod = gpu_worker("{\"name\": \"LD_PRELOAD\", \"value\": \"/own.so\"}"), *once;
    const json_t *before;

    (void)state;
    assert_int_equal(pod_shape_source(pod, &with_library, POD_READY_BY_FILE, NULL, NULL), 0);
    /* The entry point adds the library to what the pod or the image preloads. */
    assert_string_equal(variable(container_of(pod, 0), "LD_PRELOAD"), "/own.so");
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_HOOK), ENTRYPOINT_HOOK);
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_SOURCE), "true");
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_NVLS), "0");
    assert_false(container_only_waits(container_of(pod, 0)));
    before = kube_get(pod, "spec", "initContainers");
    assert_int_equal(json_array_size(before), 1);
    assert_string_equal(kube_text(json_array_get(before, 0), "image"), "agent:1");
    assert_true(text_ends_with(word(json_array_get(before, 0), 3), "/libstasis-gpumem.so"));
    once = json_deep_copy(pod);
    assert_int_equal(pod_shape_source(pod, &with_library, POD_READY_BY_FILE, NULL, NULL), 0);
    assert_true(json_equal(pod, once));
    json_decref(once);
    json_decref(pod);
    pod = gpu_worker("{\"name\": \"STASIS_GPU_MEMORY\", \"value\": \"driver\"}");
    assert_int_equal(pod_shape_source(pod, &with_library, POD_READY_BY_FILE, NULL, NULL), 0);
    assert_null(kube_get(pod, "spec", "initContainers"));
    json_decref(pod);
    pod = gpu_worker("{\"name\": \"NCCL_NVLS_ENABLE\", \"value\": \"1\"}");
    assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_FILE, NULL, NULL), 0);
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_NVLS), "1");
    json_decref(pod);
    pod = worker(); /* without GPUs */
    assert_int_equal(pod_shape_source(pod, &with_library, POD_READY_BY_FILE, NULL, NULL), 0);
    assert_null(kube_get(pod, "spec", "initContainers"));
    json_decref(pod);
}

static const struct pod_shape injecting = {.id = "one", .agent_image = "agent:1"};

static void test_injected_before_command(void **state)
{
    json_auto_t *pod = worker(), *once = NULL;
    const json_t *main_container;

    (void)state;
    assert_int_equal(pod_shape_target(pod, &injecting, POD_START_INJECT, NULL), 0);
    main_container = container_of(pod, 1);
    assert_string_equal(word(main_container, 0), ENTRYPOINT_INJECTED);
    assert_string_equal(word(main_container, 1), "--");
    assert_string_equal(word(main_container, 2), "python3");
    assert_int_equal(json_array_size(kube_get(main_container, "args")), 1);
    assert_null(variable(main_container, VARIABLE_HOOK));
    assert_string_equal(variable(main_container, VARIABLE_AGENT_TIMEOUT), "8");
    assert_true(container_only_waits(main_container));
    assert_string_equal(kube_text(init_container_of(pod), "image"), "agent:1");
    assert_int_equal(kube_number(init_container_of(pod), "securityContext", "runAsUser"), 65534);
    once = json_deep_copy(pod);
    assert_int_equal(pod_shape_target(pod, &injecting, POD_START_INJECT, NULL), 0);
    assert_true(json_equal(pod, once));
}

/* A `command` would replace that of the image, which a cold start needs. */
static void test_injected_without_command(void **state)
{
    json_auto_t *pod = gpu_worker("{\"name\": \"RESTORE_AGENT_TIMEOUT\", \"value\": \"60\"}");
    json_auto_t *audited = gpu_worker("{\"name\": \"LD_AUDIT\", \"value\": \"/own.so\"}");

    (void)state;
    assert_int_equal(pod_shape_target(pod, &injecting, POD_START_INJECT, NULL), 0);
    assert_null(kube_get(container_of(pod, 0), "command"));
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_HOOK), ENTRYPOINT_HOOK);
    assert_string_equal(variable(container_of(pod, 0), VARIABLE_AGENT_TIMEOUT), "60");
    assert_string_equal(word(kube_get(container_of(pod, 0), "startupProbe", "exec"), 0),
                        ENTRYPOINT_INJECTED);
    assert_true(container_only_waits(container_of(pod, 0)));
    assert_true(pod_shape_target(audited, &injecting, POD_START_INJECT, NULL) < 0);
}

/* The pod stays admitted, keeps its class of service, and asks for no second GPU. */
static void test_init_container_fits_pod(void **state)
{
    static const char text[] =
        "{\"spec\": {\"securityContext\": {\"runAsUser\": 7}, \"containers\": [{\"name\": \"a\", "
        "\"resources\": {\"limits\": {\"cpu\": 4, \"memory\": \"8Gi\", \"nvidia.com/gpu\": 1}}}]}}";
    const struct pod_shape openshift = {.id = "one", .agent_image = "a", .openshift = true};
    json_auto_t *pod = parse(text), *other = worker();
    json_auto_t *resources = parse("{\"limits\": {\"cpu\": \"3999m\", \"memory\": \"8Gi\"}}");

    (void)state;
    assert_int_equal(pod_shape_target(pod, &injecting, POD_START_INJECT, NULL), 0);
    assert_true(json_equal(kube_get(init_container_of(pod), "resources"), resources));
    assert_int_equal(kube_number(init_container_of(pod), "securityContext", "runAsUser"), 7);
    assert_int_equal(pod_shape_target(other, &openshift, POD_START_INJECT, NULL), 0);
    assert_null(kube_get(init_container_of(other), "securityContext", "runAsUser"));
}

/* The manifest of a running Deployment gives the same pods as the one that the user wrote. */
static void test_shaped_again(void **state)
{
    static const enum pod_start starts[] = {POD_START_INJECT, POD_START_ASLEEP};

    (void)state;
    for (size_t i = 0; i < 4; i++) {
        json_auto_t *plain = i < 2 ? worker() : gpu_worker(""), *shaped = json_deep_copy(plain);

        assert_int_equal(pod_shape_target(shaped, &injecting, starts[i % 2], NULL), 0);
        assert_int_equal(pod_shape_source(shaped, &injecting, POD_READY_BY_FILE, NULL, NULL), 0);
        assert_int_equal(pod_shape_source(plain, &injecting, POD_READY_BY_FILE, NULL, NULL), 0);
        assert_true(json_equal(shaped, plain));
    }
}

/* After a cold start, such a pod would be ready without a workload. */
static void test_sleeper_is_not_started_cold(void **state)
{
    json_auto_t *pod = parse("{\"spec\": {\"containers\": [{\"name\": \"a\", \"command\": "
                             "[\"sleep\"], \"args\": [\"infinity\"]}]}}");

    (void)state;
    assert_int_equal(pod_shape_target(pod, &injecting, POD_START_INJECT, NULL), 0);
    assert_null(kube_get(pod, "spec", "initContainers"));
    assert_string_equal(word(container_of(pod, 0), 0), "sh");
    assert_int_equal(json_array_size(kube_get(container_of(pod, 0), "command")), 3);
    assert_null(kube_get(container_of(pod, 0), "args"));
}

static void test_job(void **state)
{
    json_t *pod = worker(), *job;

    (void)state;
    assert_int_equal(pod_shape_source(pod, &shape, POD_READY_BY_PROBE, NULL, NULL), 0);
    assert_null(kube_get(container_of(pod, 1), "readinessProbe"));
    job = pod_source_job("save", "here", pod, "one", 0);
    assert_int_equal(kube_number(job, "spec", "activeDeadlineSeconds"), 3600);
    assert_int_equal(kube_number(job, "spec", "backoffLimit"), 0);
    assert_string_equal(kube_label(job, LABEL_ID_SNAPSHOT), "one");
    assert_true(json_equal(kube_get(job, "spec", "template"), pod));
    json_decref(job);
    json_decref(pod);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_source),
        cmocka_unit_test(test_target),
        cmocka_unit_test(test_job_of_a_dynamo_worker),
        cmocka_unit_test(test_no_job_for_a_worker_with_a_connector),
        cmocka_unit_test(test_no_job_for_a_worker_that_a_variable_would_end),
        cmocka_unit_test(test_own_seccomp_profile),
        cmocka_unit_test(test_several_targets),
        cmocka_unit_test(test_manifest_of_earlier_pod),
        cmocka_unit_test(test_probes_without_delay),
        cmocka_unit_test(test_target_without_command),
        cmocka_unit_test(test_target_that_waits),
        cmocka_unit_test(test_refusals),
        cmocka_unit_test(test_gpu_library),
        cmocka_unit_test(test_injected_before_command),
        cmocka_unit_test(test_injected_without_command),
        cmocka_unit_test(test_init_container_fits_pod),
        cmocka_unit_test(test_shaped_again),
        cmocka_unit_test(test_sleeper_is_not_started_cold),
        cmocka_unit_test(test_job),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
