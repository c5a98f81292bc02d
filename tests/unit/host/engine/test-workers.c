/* SPDX-License-Identifier: Apache-2.0 */
/* The profiles of Dynamo's workers. */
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

static void test_a_worker_with_a_connector_is_refused(void **state)
{
    static const struct {
        const char *line, *variable;
        bool saved;
    } cases[] = {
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
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = profile_of_script(cases[i].line, NULL);
        json_auto_t *arguments = shell_command(cases[i].line);
        json_auto_t *environment = json_pack("[s]", cases[i].variable);
        const struct hook_target target = {.arguments = arguments, .environment = environment};

        if ((profile_check_arguments(profile, &target, NULL) == 0) != cases[i].saved)
            fail_msg("%s with \"%s\"", cases[i].line, cases[i].variable);
    }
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
        cmocka_unit_test(test_a_worker_needs_a_job_unless_a_profile_wakes_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
