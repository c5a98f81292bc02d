/* SPDX-License-Identifier: Apache-2.0 */
/* The profiles of Dynamo's workers, and the rules that they share with SGLang. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "host/engine/profile.h"
#include "host/engine/unsupported.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

static json_t *shell_command(const char *script)
{
    return json_pack("[sss]", "sh", "-c", script);
}

/* `own`: a profile of the user, or NULL. */
static json_t *profile_of_script(const char *script, const char *own)
{
    json_auto_t *profile = own ? json_loads(own, 0, NULL) : NULL;
    json_auto_t *commands = json_pack("[o]", shell_command(script));
    const struct engine_choice choice = {.name = ENGINE_AUTO, .profile = profile};
    json_t *found = NULL;

    assert_int_equal(profile_find(&choice, commands, &found, NULL), 0);
    assert_non_null(found);
    return found;
}

static void test_a_worker_has_the_variables_of_its_engine(void **state)
{
    static const char *const cases[][2] = {{"dynamo.vllm", "vllm serve"},
                                           {"dynamo.vllm -n 2", "vllm serve -n 2"},
                                           {"dynamo.sglang", "sglang serve"},
                                           {"dynamo.trtllm", "trtllm-serve --config c"}};

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *worker = profile_of_script(cases[i][0], NULL);
        json_auto_t *engine = profile_of_script(cases[i][1], NULL);

        assert_true(json_equal(profile_variables(worker), profile_variables(engine)));
        assert_null(json_object_get(worker, "ready"));
        assert_null(json_object_get(worker, "reconnects"));
    }
}

struct rule_case {
    const char *line, *variable;
    bool saved;
};

static void expect_verdicts(const struct rule_case *cases, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        json_auto_t *profile = profile_of_script(cases[i].line, NULL);
        json_auto_t *arguments = shell_command(cases[i].line);
        json_auto_t *environment = json_pack("[s]", cases[i].variable);
        const struct hook_target target = {.arguments = arguments, .environment = environment};

        if ((profile_check_arguments(profile, &target, NULL) == 0) != cases[i].saved)
            fail_msg("%s with \"%s\"", cases[i].line, cases[i].variable);
    }
}

static void test_a_worker_with_a_connector_is_refused(void **state)
{
    static const struct rule_case cases[] = {
        {"dynamo.vllm -tp 2 --disaggregation-mode decode", "", true},
        {"dynamo.vllm --kv-transfer-config {NixlConnector}", "", false},
        {"dynamo.vllm --kv-transfer-config {OffloadingConnector}", "", true},
        {"dynamo.vllm --nnodes 2", "", false},
        {"dynamo.vllm --connector none", "DYN_CONNECTOR=nixl", true},
        {"dynamo.vllm --connector none 2>&1 | tee log", "", true},
        {"dynamo.vllm --connector none > log", "", true},
        {"python3 -mdynamo.vllm 2>&1 --connector nixl", "", false},
        {"python3 -m dynamo.vllm.main --connector nixl", "", false},
        {"dynamo.vllm --connector kvbm nixl", "", false},
        {"dynamo.vllm", "DYN_CONNECTOR=nixl", false},
        {"dynamo.sglang --disaggregation-mode agg --hicache-storage-backend file", "", true},
        {"dynamo.sglang --disaggregation-mode decode", "", false},
        {"dynamo.sglang --hicache-storage-backend nixl", "", false},
        {"dynamo.sglang", "DYN_SGL_DISAGG_CONFIG=/c", false},
        {"dynamo.trtllm --disaggregation-mode prefill_and_decode", "", true},
        {"dynamo.trtllm", "DYN_TRTLLM_DISAGGREGATION_MODE=prefill", false},
        {"dynamo.trtllm --connector kvbm", "", false},
    };

    (void)state;
    expect_verdicts(cases, COUNT(cases));
}

static void test_sglang_with_an_external_cache_is_refused(void **state)
{
    static const struct rule_case cases[] = {
        {"sglang serve --disaggregation-mode prefill", "", false},
        {"sglang serve --enable-lmcache", "", false},
        {"sglang serve --hicache-storage-backend mooncake", "", false},
        {"sglang serve --enable-flexkv", "", false},
        {"sglang serve --radix-cache-backend=flexkv", "", false},
        {"sglang serve --enable-unified-cache-external-linker", "", false},
        {"sglang serve --disaggregation-mode null --hicache-storage-backend file", "", true},
        {"sglang serve --radix-cache-backend own --tokenizer-worker-num 2", "", true},
        {"dynamo.sglang --enable-flexkv", "", false},
    };

    (void)state;
    expect_verdicts(cases, COUNT(cases));
}

static void test_a_worker_that_ignores_the_restored_engine_is_refused(void **state)
{
    static const struct rule_case cases[] = {
        {"dynamo.vllm --embedding-worker", "", false},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=true", false},
        {"dynamo.vllm --classify-worker", "", false},
        {"dynamo.vllm", "DYN_VLLM_CLASSIFY_WORKER=true", false},
        {"dynamo.vllm --disaggregation-mode encode", "", false},
        {"dynamo.vllm", "DYN_VLLM_DISAGGREGATION_MODE=encode", false},
        {"dynamo.vllm --realtime --embedding-worker-processes 1", "", true},
        {"dynamo.sglang --embedding-worker", "", false},
        {"dynamo.sglang", "DYN_SGL_EMBEDDING_WORKER=true", false},
        {"dynamo.sglang --rerank-worker", "", false},
        {"dynamo.sglang", "DYN_SGL_RERANK_WORKER=true", false},
        {"dynamo.sglang --image-diffusion-worker", "", false},
        {"dynamo.sglang", "DYN_SGL_IMAGE_DIFFUSION_WORKER=true", false},
        {"dynamo.sglang --video-generation-worker", "", false},
        {"dynamo.sglang", "DYN_SGL_VIDEO_GENERATION_WORKER=true", false},
        {"dynamo.sglang --dedicated-mm-encoder", "", false},
        {"dynamo.sglang", "DYN_SGL_DEDICATED_MM_ENCODER=true", false},
        {"dynamo.sglang --dllm-algorithm LowConfidence", "", false},
        {"dynamo.sglang --disaggregation-mode encode", "", false},
        {"dynamo.sglang --enable-multimodal --disaggregation-mode pd", "", true},
    };

    (void)state;
    expect_verdicts(cases, COUNT(cases));
}

static void test_what_dynamo_rejects_in_snapshot_mode_is_refused(void **state)
{
    static const struct rule_case cases[] = {
        {"dynamo.vllm", "DYN_VLLM_HEADLESS=1", false},
        {"dynamo.vllm --embedding-worker --embedding-worker-processes 2", "", false},
        {"dynamo.sglang --gateway-workers 2", "", false},
        {"dynamo.sglang", "DYN_SGL_GATEWAY_WORKERS=2", false},
        {"dynamo.sglang", "DYN_SGL_GATEWAY_WORKERS=1", true},
        {"dynamo.sglang --gateway-workers 1", "DYN_SGL_GATEWAY_WORKERS=2", true},
        {"dynamo.sglang --tokenizer-worker-num 2", "", false},
        {"dynamo.trtllm --modality multimodal", "", false},
        {"dynamo.trtllm", "DYN_TRTLLM_MODALITY=video_diffusion", false},
        {"dynamo.trtllm --modality text", "DYN_TRTLLM_ENCODE_ENDPOINT=", true},
        {"dynamo.trtllm --encode-endpoint dyn://a.b.c", "", false},
        {"dynamo.trtllm", "DYN_TRTLLM_ENCODE_ENDPOINT=dyn://a.b.c", false},
        {"dynamo.trtllm --enable-multimodal", "", false},
        {"dynamo.trtllm", "DYN_TRTLLM_ENABLE_MULTIMODAL=true", false},
        {"dynamo.trtllm --frontend-decoding", "", false},
        {"dynamo.trtllm", "DYN_TRTLLM_FRONTEND_DECODING=true", false},
    };

    (void)state;
    expect_verdicts(cases, COUNT(cases));
}

static void test_a_switch_that_is_off_is_not_refused(void **state)
{
    static const struct rule_case cases[] = {
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=false", true},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=False", true},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=0", true},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER= NO ", true},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=off", true},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=", true},
        {"dynamo.vllm", "DYN_VLLM_EMBEDDING_WORKER=On", false},
        {"dynamo.vllm --embedding-worker", "DYN_VLLM_EMBEDDING_WORKER=false", false},
        {"dynamo.vllm --no-embedding-worker", "DYN_VLLM_EMBEDDING_WORKER=true", true},
        {"dynamo.vllm --no-classify-worker", "DYN_VLLM_EMBEDDING_WORKER=true", false},
        {"dynamo.vllm --embedding-worker --no-embedding-worker", "", true},
        {"dynamo.vllm --no-embedding-worker --embedding-worker", "", false},
        {"dynamo.sglang", "DYN_SGL_DISAGG_CONFIG=no such.yaml", false},
    };

    (void)state;
    expect_verdicts(cases, COUNT(cases));
}

static int check_gated_worker(const char *own)
{
    json_auto_t *profile = profile_of_script("python3 -m dynamo.vllm", own);

    return profile_check_gated(profile, NULL);
}

static void test_a_worker_needs_a_job_unless_a_profile_wakes_it(void **state)
{
    (void)state;
    assert_true(check_gated_worker(NULL) < 0);
    assert_true(check_gated_worker("{\"reconnects\": true}") < 0);
    assert_int_equal(
        check_gated_worker("{\"pause\": [{\"wake\": [{\"file\": {\"path\": \"/go\"}}]}]}"), 0);
    assert_int_equal(check_gated_worker("{\"needsJob\": null}"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_worker_has_the_variables_of_its_engine),
        cmocka_unit_test(test_a_worker_with_a_connector_is_refused),
        cmocka_unit_test(test_sglang_with_an_external_cache_is_refused),
        cmocka_unit_test(test_a_worker_that_ignores_the_restored_engine_is_refused),
        cmocka_unit_test(test_what_dynamo_rejects_in_snapshot_mode_is_refused),
        cmocka_unit_test(test_a_switch_that_is_off_is_not_refused),
        cmocka_unit_test(test_a_worker_needs_a_job_unless_a_profile_wakes_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
