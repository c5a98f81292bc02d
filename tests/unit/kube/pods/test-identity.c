/* SPDX-License-Identifier: Apache-2.0 */
/* The names are those that the systems before this one have given, so the values are theirs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "kube/pods/identity.h"

static void expect(const char *text, enum identity_form form, const char *wanted)
{
    json_t *identity = json_loads(text, 0, NULL);
    char *hash = identity_hash(identity, form);

    assert_non_null(identity);
    assert_string_equal(hash, wanted);
    free(hash);
    json_decref(identity);
}

#define LLAMA "{'model': 'meta-llama/Llama-2-7b-hf', 'backendFramework': 'vllm'}"

/* JSON with the quotes of people. */
static void expect_of(const char *text, enum identity_form form, const char *wanted)
{
    char copy[1024];
    size_t i = 0;

    for (; text[i]; i++)
        copy[i] = text[i] == '\'' ? '"' : text[i];
    copy[i] = 0;
    expect(copy, form, wanted);
}

static void test_published(void **state)
{
    (void)state;
    expect_of(LLAMA, IDENTITY_DECLARED, "96429b2725761a09");
    expect_of(LLAMA, IDENTITY_SHORT, "96429b272576");
    expect_of("{'model': 'Qwen/Qwen3-0.6B', 'backendFramework': 'vllm'}", IDENTITY_DECLARED,
              "73e74442beb109ed");
}

static void test_all_fields(void **state)
{
    static const char sglang[] =
        "{'extraParameters': {'gpu_memory_utilization': '0.9'}, 'maxModelLen': 4096, 'model': "
        "'meta-llama/Llama-2-13b-hf', 'backendFramework': 'sglang', 'tensorParallelSize': 2, "
        "'pipelineParallelSize': 1, 'dtype': 'float16', 'dynamoVersion': '0.4.2'}";

    (void)state;
    expect_of(sglang, IDENTITY_DECLARED, "f4ba65bccbb8e4fb");
    expect_of(sglang, IDENTITY_SHORT, "0c5c7799bf09");
}

/* The documents print what alphabetical keys give. */
static void test_both_orders(void **state)
{
    static const char qwen[] = "{'model': 'Qwen/Qwen3-0.6B', 'backendFramework': 'vllm', 'dtype': "
                               "'bfloat16', 'maxModelLen': 4096}";

    (void)state;
    expect_of(qwen, IDENTITY_DECLARED, "3bff874d069f0ed5");
    expect_of(qwen, IDENTITY_SORTED, "0ef92fc0f7239834");
    expect_of("{'model': 'Qwen/Qwen3-0.6B', 'backendFramework': 'vllm'}", IDENTITY_SORTED,
              "0d888542e79d9df4");
}

/* What is missing is its default, and what is empty is left out. */
static void test_defaults(void **state)
{
    (void)state;
    expect_of("{'model': 'meta-llama/Llama-2-7b-hf', 'backendFramework': 'vllm', "
              "'tensorParallelSize': 1, 'pipelineParallelSize': 0, 'dtype': '', 'maxModelLen': 0, "
              "'extraParameters': {}}",
              IDENTITY_DECLARED, "96429b2725761a09");
}

/* Computed with Go's encoding/json and crypto/sha256. */
static void test_escapes(void **state)
{
    (void)state;
    expect(
        "{\"model\": \"a<b>&c/\\\"\\\\\\n\\u0001\\u2028\\u00e9\", \"backendFramework\": \"vllm\"}",
        IDENTITY_DECLARED, "d75140664efe948b");
}

static void test_graph(void **state)
{
    const struct graph_component component = {"default", "my-llm",
                                              "11111111-2222-3333-4444-555555555555",
                                              "VllmDecodeWorker", "abcd1234"};
    char *id = graph_checkpoint_id(&component);

    (void)state;
    assert_string_equal(id, "558c00217d234c1c5675c949d578617c");
    free(id);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_published),   cmocka_unit_test(test_all_fields),
        cmocka_unit_test(test_both_orders), cmocka_unit_test(test_defaults),
        cmocka_unit_test(test_escapes),     cmocka_unit_test(test_graph),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
