/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "kube/pods/container-choice.h"

#define PROXY "{\"image\": \"linkerd/proxy\"}"
#define GPU "{\"resources\": {\"limits\": {\"nvidia.com/gpu\": 1}}}"
#define ENGINE "{\"command\": [\"sh\", \"-c\", \"exec vllm serve m\"]}"
#define STOCK_IMAGE "{\"image\": \"mirror:5000/vllm/vllm-openai:v1\", \"args\": [\"m\"]}"

static json_t *named_container(const char *name, const char *text)
{
    json_t *container = json_loads(text, 0, NULL);

    assert_non_null(container);
    if (!json_object_get(container, "name"))
        assert_int_equal(json_object_set_new(container, "name", json_string(name)), 0);
    return container;
}

static void test_choice(void **state)
{
    static const struct {
        const char *first, *second, *wanted;
    } cases[] = {
        {PROXY, GPU, "second"},
        {PROXY, ENGINE, "second"},
        {PROXY, STOCK_IMAGE, "second"},
        {PROXY, "{\"resources\": {\"claims\": [{\"name\": \"gpu\"}]}}", "second"},
        {PROXY, "{\"image\": \"ggml-org/llama.cpp@sha256:00\"}", "second"},
        {"{\"image\": \"vllm/vllm-router\"}", GPU, "second"},
        {"{\"image\": \"vllm/vllm-openai\", \"command\": [\"download\"]}", GPU, "second"},
        {"{\"name\": \"istio-proxy\"}", "{}", "second"},
        /* Ollama is often only a helper. */
        {"{\"command\": [\"ollama\", \"serve\"]}", ENGINE, "second"},
        {"{}", "{\"command\": [\"ollama\", \"serve\"]}", "first"},
        /* A workload in first place stays the choice. */
        {GPU, ENGINE, "first"},
        {ENGINE, GPU, "first"},
        {STOCK_IMAGE, GPU, "first"},
        {"{}", PROXY, "first"},
        {GPU, "{\"name\": \"main\"}", "main"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *pod =
            json_build("{s{s[oo]}}", "spec", "containers", named_container("first", cases[i].first),
                       named_container("second", cases[i].second));

        if (!text_equal(pod_default_container(pod), cases[i].wanted))
            fail_msg("%s of %s and %s", pod_default_container(pod), cases[i].first,
                     cases[i].second);
    }
}

static void test_pod_without_containers(void **state)
{
    json_auto_t *pod = json_object();

    (void)state;
    assert_string_equal(pod_default_container(pod), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_choice),
                                       cmocka_unit_test(test_pod_without_containers)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
