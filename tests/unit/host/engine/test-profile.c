/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/config-file.h"
#include "host/engine/model-paths.h"
#include "host/engine/profile-check.h"
#include "host/engine/profile.h"
#include "host/engine/unsupported.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* ` stands for ". */
static json_t *parse(const char *text)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    json_t *value;

    for (char *c = copy; (c = strchr(c, '`'));)
        *c = '"';
    value = json_loads(copy, JSON_DECODE_ANY, NULL);
    if (!value)
        fail_msg("not JSON: %s", copy);
    return value;
}

static json_t *profile_for(const char *name, const char *own, const char *command)
{
    json_auto_t *profile = own ? parse(own) : NULL, *commands = json_pack("[o]", parse(command));
    const struct engine_choice choice = {.name = name, .profile = profile};
    struct error error = ERROR_INIT;
    json_t *found = NULL;

    if (profile_find(&choice, commands, &found, &error) < 0)
        fail_msg("%s", error.message);
    return found;
}

static json_t *recipe_for(const char *name, const char *own, const char *command,
                          const char *variables)
{
    json_auto_t *profile = profile_for(name, own, command);
    json_auto_t *arguments = parse(command), *environment = parse(variables);
    const struct hook_target target = {.arguments = arguments, .environment = environment};
    json_t *recipe = profile_recipe(profile, &target, false);
    struct error error = ERROR_INIT;

    if (recipe_check(recipe, &error) < 0)
        fail_msg("%s", error.message);
    return recipe;
}

static void test_each_name_has_a_valid_profile(void **state)
{
    size_t count = 0;

    (void)state;
    for (const char *const *name = engine_names(); *name; name++) {
        json_auto_t *profile = profile_for(*name, NULL, "[`server`]");
        json_auto_t *recipe = profile ? recipe_for(*name, NULL, "[`server`]", "[]") : NULL;

        if (profile) {
            assert_int_equal(profile_check(profile, NULL), 0);
            assert_string_equal(json_member_text(recipe, "engine"), *name);
            assert_int_equal(!json_object_get(recipe, "canary"), profile_needs_job(profile));
            assert_null(json_object_get(profile_variables(profile), "VLLM_SERVER_DEV_MODE"));
            count++;
        }
    }
    assert_true(count >= 6);
}

static void test_engines_are_found_in_command_lines(void **state)
{
    static const char *const cases[][2] = {
        {"vllm", "[`vllm`, `serve`, `m`]"},
        {"vllm", "[`/usr/bin/python3.12`, `/usr/local/bin/vllm`, `serve`]"},
        {"vllm", "[`python3`, `-u`, `-X`, `dev`, `-m`, `vllm.entrypoints.openai.api_server`]"},
        {"vllm", "[`python`, `-m`, `vllm.entrypoints.cli.main`, `serve`, `m`]"},
        {"vllm", "[`/usr/local/bin/vllm-nonroot-entrypoint.sh`, `m`]"},
        {"vllm", "[`/bin/sh`, `-c`, `vllm serve m`]"},
        {"vllm", "[`bash`, `-euo`, `pipefail`, `-c`, `# it's\\ncd /x && A=1 exec 'vllm' serve`]"},
        {"vllm", "[`tini`, `-g`, `--`, `sh`, `-lc`, `sh -c 'vllm \\\\\\n serve m' | tee log`]"},
        {"vllm", "[`env`, `A=/b`, `nice`, `-n`, `5`, `uv`, `run`, `vllm`, `serve`]"},
        {"vllm",
         "[`bash`, `-c`, `A=$(vllm --version)\\neval \\`exec vllm serve /m $A $@\\``, `--`]"},
        {"vllm", "[`sh`, `-c`, `eval exec vllm 'serve m'`]"},
        {NULL, "[`sh`, `-c`, `eval; eval echo vllm serve`]"},
        {"sglang", "[`python3`, `-m`, `sglang.launch_server`]"},
        {"sglang", "[`sglang`, `serve`]"},
        {"trtllm", "[`/opt/nvidia/nvidia_entrypoint.sh`, `trtllm-serve`, `m`]"},
        {"llama.cpp", "[`/app/llama-server`]"},
        {"ollama", "[`env`, `A=b`, `/bin/ollama`, `serve`]"},
        {NULL, "[`sh`, `-c`, `ollama serve & python3 app.py`]"},
        {NULL, "[`ollama`, `run`, `m`]"},
        {NULL, "[`tail`, `-f`, `vllm.log`]"},
        {NULL, "[`tail`, `-f`, `llama-server`]"},
        {NULL, "[`vllm`, `bench`, `serve`]"},
        {NULL, "[`vllm`]"},
        {NULL, "[`llama-server-proxy`]"},
        {NULL, "[`sh`, `-c`, `echo 'a; vllm serve' # ; vllm serve`]"},
        {NULL, "[`sh`, `start.sh`, `-c`, `vllm serve`]"},
        {NULL, "[`sh`, `-c`, `'\\\\`]"},
        {NULL, "[`sh`, `-c`]"},
        {NULL, "[`python`, `-c`, `import vllm`]"},
        {"dynamo.vllm", "[`python`, `-m`, `dynamo.vllm`]"},
        {"dynamo.sglang", "[`/bin/sh`, `-c`, `python3 -m dynamo.sglang --model-path m`]"},
        {"dynamo.trtllm", "[`-m`, `dynamo.trtllm`]"},
        {NULL, "[`python`, `-m`, `dynamo.frontend`]"},
        {NULL, "[`python`, `-X`]"},
        {NULL, "[]"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = profile_for(ENGINE_AUTO, NULL, cases[i][1]);

        if (!text_equal(profile ? profile_name(profile) : NULL, cases[i][0]))
            fail_msg("%s: found %s", cases[i][1], profile ? profile_name(profile) : "nothing");
    }
}

static void test_only_auto_looks_for_an_engine(void **state)
{
    (void)state;
    assert_null(profile_for(NULL, NULL, "[`llama-server`]"));
    assert_null(profile_for(ENGINE_NONE, NULL, "[`llama-server`]"));
}

static void test_port_and_model_come_from_the_workload(void **state)
{
    static const struct {
        const char *command, *variables;
        int port;
        const char *model;
    } cases[] = {
        {"[`vllm`, `serve`, `a/b`]", "[`VLLM_PORT=1`]", 8000, "a/b"},
        {"[`vllm`, `serve`, `--port=81`, `--model`, `m`]", "[]", 81, "m"},
        {"[`vllm`, `serve`, `--port`, `0`]", "[]", 0, ""},
        {"[`vllm`, `serve`, `--port`, `65536`]", "[]", 0, ""},
        {"[`sh`, `-c`, `proxy --port 1 & vllm serve 'a b' --port 82`]", "[]", 82, "a b"},
        {"[`sh`, `-c`, `vllm serve $M --port \\`${P}\\``]", "[`P=83`, `M=m`]", 83, "m"},
        {"[`sh`, `-c`, `vllm serve $M --port $P`]", "[]", 0, ""},
        {"[`python`, `-m`, `sglang.launch_server`, `--model-path`, `m`]", "[]", 30000, "m"},
        {"[`trtllm-serve`, `serve`, `m`]", "[]", 8000, "m"},
        {"[`llama-server`]", "[`LLAMA_ARG_PORT=84`, `LLAMA_ARG_MODEL=m`]", 84, "m"},
        {"[`llama-server`, `--port`, `85`, `-m`, `m`]", "[`LLAMA_ARG_PORT=84`]", 85, "m"},
        {"[`env`, `OLLAMA_HOST=:86`, `ollama`, `serve`]", "[`OLLAMA_HOST=:1`]", 86, ""},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *recipe = recipe_for(ENGINE_AUTO, NULL, cases[i].command, cases[i].variables);

        assert_int_equal(json_integer_value(json_object_get(recipe, "port")), cases[i].port);
        assert_string_equal(json_member_text(recipe, "model"), cases[i].model);
    }
}

static void test_the_port_of_ollama_is_part_of_an_address(void **state)
{
    static const struct {
        const char *address;
        int port;
    } cases[] = {
        {"", 11434},
        {"0.0.0.0", 11434},
        {"0.0.0.0:81", 81},
        {":81", 81},
        {"host:", 11434},
        {"::", 11434},
        {"::1", 11434},
        {"fe80::1", 11434},
        {"[::1]", 11434},
        {"[::]:81", 81},
        {"http://host", 80},
        {"https://host/a:1", 443},
        {"http://host:81/a", 81},
        {"tcp://host", 11434},
        {" '0.0.0.0:81' ", 81},
        {"host:65536", 11434},
        {"host:-1", 11434},
        {"host:0", 0},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        CLEANUP(free_ptr) char *variables = text_format("[`OLLAMA_HOST=%s`]", cases[i].address);
        json_auto_t *recipe = recipe_for(ENGINE_AUTO, NULL, "[`ollama`, `serve`]", variables);

        if (json_integer_value(json_object_get(recipe, "port")) != cases[i].port)
            fail_msg("%s has another port than %d", variables, cases[i].port);
    }
}

static void test_only_some_hosts_are_sockets(void **state)
{
    json_auto_t *local =
        recipe_for(ENGINE_AUTO, NULL, "[`llama-server`, `--host`, `/a.sock`]", "[]");
    json_auto_t *open = recipe_for(ENGINE_AUTO, NULL, "[`llama-server`]", "[`LLAMA_ARG_HOST=::`]");

    (void)state;
    assert_string_equal(json_member_text(local, "socket"), "/a.sock");
    assert_null(json_object_get(open, "socket"));
}

static void test_requests_follow_certificate_and_prefix(void **state)
{
#define REQUESTS(http)                                                                          \
    "`warmUp`: [{`http`: {`path`: `/b`, `port`: 1}}, {`http`: {`path`: `/c`, `socket`: `@s`}}," \
    "           {`file`: {`path`: `/d`}}, {`http`: " http "}],"                                 \
    "`ready`: [{`http`: " http ", `statuses`: [200]}],"                                         \
    "`canary`: [{`request`: {`http`: " http "}}],"                                              \
    "`pause`: [{}, {`prepare`: [{`http`: " http "}], `wake`: [{`http`: " http "}],"             \
    "               `wakeSource`: [{`http`: " http "}]}]}"
    static const char own[] =
        "{`certificate`: {`flags`: [`-c`]}, `pathPrefix`: {`flags`: [`-p`]}," REQUESTS(
            "{`path`: `/a`}");
    static const char *const cases[][2] = {
        {"[`server`]", "{`engine`: `custom`," REQUESTS("{`path`: `/a`}")},
        {"[`server`, `-c`, `pem`, `-p`, `/x`]",
         "{`engine`: `custom`," REQUESTS("{`path`: `/x/a`, `scheme`: `https`}")},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *recipe = recipe_for(NULL, own, cases[i][0], "[]");
        json_auto_t *expected = parse(cases[i][1]);

        assert_true(json_equal(recipe, expected));
    }
}

static void test_engines_name_their_certificate_and_prefix(void **state)
{
    static const char *const cases[][2] = {
        {"[`llama-server`, `--ssl-cert-file`, `pem`, `--api-prefix`, `/x`]", "/x/health"},
        {"[`vllm`, `serve`, `--ssl-certfile=pem`]", "/health"},
        {"[`sglang`, `serve`, `--ssl-certfile`, `pem`]", "/health"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *recipe = recipe_for(ENGINE_AUTO, NULL, cases[i][0], "[]");
        json_t *http = json_object_get(json_array_get(json_object_get(recipe, "ready"), 0), "http");

        assert_string_equal(json_member_text(http, "scheme"), "https");
        assert_string_equal(json_member_text(http, "path"), cases[i][1]);
    }
}

static void test_a_recipe_has_no_key(void **state)
{
    json_auto_t *recipe = recipe_for(ENGINE_AUTO, NULL, "[`vllm`, `serve`, `--api-key`, `s3cret`]",
                                     "[`VLLM_API_KEY=s3cret`]");
    CLEANUP(free_ptr) char *text = json_dumps(recipe, 0);

    (void)state;
    assert_non_null(strstr(text, "--api-key"));
    assert_null(strstr(text, "s3cret"));
}

static size_t methods_of(const char *command)
{
    json_auto_t *recipe = recipe_for(ENGINE_AUTO, NULL, command, "[]");

    return json_array_size(json_object_get(recipe, "pause"));
}

static void test_a_method_needs_its_flag(void **state)
{
    (void)state;
    assert_int_equal(methods_of("[`sglang`, `serve`]"), 1);
    assert_int_equal(methods_of("[`sglang`, `serve`, `--enable-memory-saver-x`]"), 1);
    assert_int_equal(methods_of("[`sglang`, `serve`, `--enable-memory-saver`]"), 2);
    assert_int_equal(methods_of("[`sh`, `-c`, `sglang serve --enable_memory_saver`]"), 2);
}

static void test_own_members_replace_those_of_the_base(void **state)
{
    static const char *const cases[][2] = {
        {"vllm", "{`port`: 9, `canary`: null}"},
        {ENGINE_AUTO, "{`port`: 9, `canary`: null}"},
        {ENGINE_AUTO, "{`extends`: `vllm`, `port`: 9, `canary`: null}"},
        {NULL, "{`extends`: `vllm`, `port`: 9, `canary`: null}"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *recipe = recipe_for(cases[i][0], cases[i][1], "[`vllm`, `serve`]", "[]");

        assert_string_equal(json_member_text(recipe, "engine"), "vllm");
        assert_int_equal(json_integer_value(json_object_get(recipe, "port")), 9);
        assert_null(json_object_get(recipe, "canary"));
        assert_non_null(json_object_get(recipe, "ready"));
    }
    /* Without a base there is nothing to remove. */
    json_decref(recipe_for(ENGINE_AUTO, "{`canary`: null}", "[]", "[]"));
}

static void test_small_profiles_are_valid(void **state)
{
    static const char *const cases[] = {
        "{}",
        "{`ready`: [{`file`: {`path`: `/ready`}}]}",
        "{`pause`: [{`wake`: [{`file`: {`path`: `/go`, `create`: true}}], `wakeSource`: []}]}",
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *recipe = recipe_for(NULL, cases[i], "[`vllm`, `serve`]", "[]");
        json_auto_t *expected = parse(cases[i]);

        json_object_set_new(expected, "engine", json_string("custom"));
        assert_true(json_equal(recipe, expected));
    }
}

static void test_mistakes_are_named(void **state)
{
    static const char *const cases[][4] = {
        {"tgi", NULL, "engine-unknown", "use vllm, trtllm, sglang, "},
        {NULL, "{`extends`: `auto`}", "engine-unknown", "\"auto\""},
        {"sglang", "{`extends`: `vllm`}", "profile-invalid", "extends vllm, but the engine is"},
        {NULL, "[]", "profile-invalid", "profile must be an object"},
        {NULL, "{`extends`: 1}", "profile-invalid", "profile.extends"},
        {NULL, "{`warmup`: []}", "profile-invalid", "\"warmup\"; it may have name,"},
        {"vllm", "{`canery`: null}", "profile-invalid", "\"canery\""},
        {NULL, "{`name`: `a b`}", "profile-invalid", "profile.name"},
        {NULL, "{`commands`: [`/bin/x`]}", "profile-invalid", "profile.commands[0]"},
        {NULL, "{`variables`: {`A`: 1}}", "profile-invalid", "profile.variables"},
        {NULL, "{`variables`: {`A=`: `b`}}", "profile-invalid", "profile.variables"},
        {NULL, "{`variables`: {`A`: `b\\nC=d`}}", "profile-invalid", "profile.variables"},
        {NULL, "{`port`: `http`}", "profile-invalid", "profile.port must be a whole number"},
        {NULL, "{`port`: {`default`: 65536}}", "profile-invalid", "profile.port.default"},
        {NULL, "{`model`: {`flags`: `-m`}}", "profile-invalid",
         "model.flags must be a list: put it in"},
        {NULL, "{`apiKey`: {`key`: `k`}}", "hook-invalid", "profile.apiKey"},
        {NULL, "{`pause`: [{`sleep`: []}]}", "profile-invalid", "profile.pause[0] has the unknown"},
        {NULL, "{`pause`: [{}, {`wake`: [{}]}]}", "hook-invalid", "profile.pause[1].wake[0]"},
        {NULL, "{`pause`: [{`mirrored`: true, `wake`: [{`file`: {`path`: `/a`}}]}]}",
         "profile-invalid", "mirrored"},
        {NULL, "{`canary`: {}}", "profile-invalid", "profile.canary.request must be given"},
        {NULL, "{`canary`: {`request`: {`http`: {`path`: `/`}}, `near`: [`x`]}}", "profile-invalid",
         "JSON pointer"},
        {NULL, "{`canary`: {`request`: {`http`: {`path`: `/`}}, `tolerance`: -1}}",
         "profile-invalid", "profile.canary.tolerance"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = cases[i][1] ? parse(cases[i][1]) : NULL;
        const struct engine_choice choice = {.name = cases[i][0], .profile = profile};
        CLEANUP(error_done) struct error error = ERROR_INIT;

        if (engine_choice_check(&choice, &error) >= 0 || !error_is(&error, cases[i][2]) ||
            !strstr(error.message, cases[i][3]))
            fail_msg("expected \"%s\", seen %s", cases[i][3], error.code ? error.message : "none");
    }
}

static void test_a_recipe_is_no_profile(void **state)
{
    static const char *const cases[] = {"{}", "{`engine`: `a`, `port`: {`default`: 1}}",
                                        "{`engine`: `a`, `variables`: {}}"};

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *recipe = parse(cases[i]);

        assert_int_equal(recipe_check(recipe, NULL), -EINVAL);
    }
}

static void test_a_model_is_a_path_or_in_a_hub_cache(void **state)
{
    static const char *const cases[][3] = {
        {"[`llama-server`, `-m`, `/m/a.gguf`]", "[`HOME=/h`]",
         "{`name`: `/m/a.gguf`, `paths`: [`/m/a.gguf`]}"},
        {"[`llama-server`, `-hf`, `o/n:Q4_0`]", "[`HF_HOME=/f`]",
         "{`name`: `o/n:Q4_0`, `paths`: [`o/n:Q4_0`, `/f/hub/models--o--n`]}"},
        {"[`vllm`, `serve`, `o/n`, `--download-dir=/d`, `--revision`, `v1`]",
         "[`HOME=/h`, `HF_HUB_CACHE=/c`]",
         "{`name`: `o/n`, `revision`: `v1`, `paths`: [`o/n`, `/d/models--o--n`, `/c/models--o--n`,"
         "`/h/.cache/huggingface/hub/models--o--n`]}"},
        {"[`python3`, `-m`, `sglang.launch_server`, `--model-path`, `gpt2`]",
         "[`XDG_CACHE_HOME=/x`]",
         "{`name`: `gpt2`, `paths`: [`gpt2`, `/x/huggingface/hub/models--gpt2`]}"},
        {"[`vllm`, `serve`, `./m`]", "[`HOME=/h`]", "{`name`: `./m`, `paths`: [`./m`]}"},
        {"[`vllm`, `serve`, `--config`, `c.yaml`]", "[`HOME=/h`]", "{`paths`: []}"},
        {"[`vllm`, `serve`, `--port`, `80`, `/m`, `--tokenizer`, `/t`]", "[]", "{`paths`: [`/m`]}"},
        {"[`vllm`, `serve`, `~/m`]", "[`HOME=/h`]", "{`name`: `~/m`, `paths`: [`/h/m`]}"},
        {"[`vllm`, `serve`, `n`]", "[`A=/a`, `HF_HUB_CACHE=${A}b$A/$B`]",
         "{`name`: `n`, `paths`: [`n`, `/ab/a/$B/models--n`]}"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = profile_for(ENGINE_AUTO, NULL, cases[i][0]);
        json_auto_t *arguments = parse(cases[i][0]), *environment = parse(cases[i][1]);
        const struct hook_target target = {.arguments = arguments, .environment = environment};
        json_auto_t *seen = profile_model_paths(profile, &target), *expected = parse(cases[i][2]);

        if (!json_equal(seen, expected))
            fail_msg("%s: %s", cases[i][0], json_dumps(seen, 0));
    }
}

static void test_further_files_of_a_model_are_found(void **state)
{
    static const char *const cases[][3] = {
        {"[`vllm`, `serve`, `/m`, `--chat_template=/t`, `--port`, `1`, `--tokenizer`, `o/n`]",
         "[`HF_HUB_CACHE=/c`]", "[[`/t`], [`o/n`, `/c/models--o--n`]]"},
        {"[`vllm`, `serve`, `/m`, `--lora-modules`, `a=/x/a`, `{\\`path\\`: \\`/b\\`}`]", "[]",
         "[[`a=/x/a`, `/x/a`], [`/b`]]"},
        {"[`vllm`, `serve`, `/m`, `--chat-template`, `{{ a }}, b`]", "[]", "[]"},
        {"[`llama-server`, `--lora-scaled`, `/a:0.5,/b`, `--lora`, `/c`]",
         "[`LLAMA_ARG_MMPROJ=/p`]", "[[`/a:0.5`, `/a`], [`/b`], [`/c`], [`/p`]]"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = profile_for(ENGINE_AUTO, NULL, cases[i][0]);
        json_auto_t *arguments = parse(cases[i][0]), *environment = parse(cases[i][1]);
        const struct hook_target target = {.arguments = arguments, .environment = environment};
        json_auto_t *seen = profile_model_files(profile, &target), *expected = parse(cases[i][2]);

        if (!json_equal(seen, expected))
            fail_msg("%s: %s", cases[i][0], json_dumps(seen, 0));
    }
}

static void test_a_fresh_engine_is_not_put_to_sleep(void **state)
{
    static const char command[] = "[`vllm`, `serve`, `--enable-sleep-mode`]";
    json_auto_t *profile = profile_for(ENGINE_AUTO, NULL, command), *arguments = parse(command);
    json_auto_t *recipe =
        profile_recipe(profile, &(struct hook_target){.arguments = arguments}, true);
    const json_t *methods = json_object_get(recipe, "pause");

    (void)state;
    assert_int_equal(methods_of(command), 2);
    assert_int_equal(json_array_size(methods), 1);
    assert_string_equal(json_member_text(json_array_get(methods, 0), "name"), "checkpoint");
}

static void test_infiniband_is_off_only_on_one_machine(void **state)
{
    static const char *const cases[][3] = {
        {ENGINE_AUTO, "[`vllm`, `serve`, `-tp`, `8`]", "1"},
        {ENGINE_AUTO, "[`sglang`, `serve`]", "1"},
        {ENGINE_AUTO, "[`vllm`, `serve`, `--distributed_executor_backend=ray`]", ""},
        {ENGINE_AUTO, "[`sh`, `-c`, `sglang serve --nnodes 2`]", ""},
        {ENGINE_AUTO, "[`/usr/local/bin/vllm-nonroot-entrypoint.sh`, `m`, `--nnodes=2`]", ""},
        {"vllm", "[`./start.sh`]", ""},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = profile_for(cases[i][0], NULL, cases[i][1]);
        const json_t *variables = profile_variables(profile);

        assert_string_equal(json_member_text(variables, "NCCL_IB_DISABLE"), cases[i][2]);
        assert_string_equal(json_member_text(variables, "TORCH_SYMM_MEM_DISABLE_MULTICAST"), "1");
    }
}

static void test_ucx_loses_infiniband_only_for_one_rank(void **state)
{
    static const char *const cases[][2] = {
        {"[`trtllm-serve`, `m`, `--max_batch_size`, `8`]", "tcp,self,posix,cma,cuda_copy,cuda_ipc"},
        {"[`trtllm-llmapi-launch`, `trtllm-serve`, `m`, `--tp_size`, `16`]", ""},
        {"[`trtllm-serve`, `m`, `--extra_llm_api_options=disaggregated.yaml`]", ""},
        {"[`trtllm-serve`, `disaggregated_mpi_worker`, `-c`, `servers.yaml`]", ""},
        {"[`python3`, `-m`, `dynamo.trtllm`]", ""},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *profile = profile_for(ENGINE_AUTO, NULL, cases[i][0]);

        assert_string_equal(json_member_text(profile_variables(profile), "UCX_TLS"), cases[i][1]);
    }
}

static void test_only_local_kv_connectors_are_saved(void **state)
{
    static const struct {
        const char *argument;
        bool saved;
    } cases[] = {{"--kv-offloading-size=4", true},
                 {"--kv-offloading-backend=native", true},
                 {"--kv-transfer-config={OffloadingConnector}", true},
                 {"--kv-offloading-backend=lmcache", false},
                 {"--kv_transfer_config={NixlConnector}", false},
                 {"--kv-transfer-config.kv_connector=LMCacheConnectorV1", false},
                 {"--kv-transfer-config={MultiConnector, OffloadingConnector}", false}};

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        CLEANUP(free_ptr) char *command = text_format("[`vllm`, `serve`, `%s`]", cases[i].argument);
        json_auto_t *profile = profile_for(ENGINE_AUTO, NULL, command), *arguments = parse(command);
        const struct hook_target target = {.arguments = arguments};

        assert_int_equal(profile_check_arguments(profile, &target, NULL) == 0, cases[i].saved);
    }
}

/* Returns -1 for an engine that is refused, or else how many ranks are asked. */
static int ranks_asked(const char *own, const char *line, const char *file)
{
    CLEANUP(free_ptr) char *command = text_format("[`sh`, `-c`, `%s`]", line);
    json_auto_t *profile = profile_for(ENGINE_AUTO, own, command), *arguments = parse(command);
    struct hook_target target = {.arguments = arguments};
    json_auto_t *given = profile_arguments(profile, &target), *config = NULL, *ranks = NULL;

    assert_int_equal(config_file_parse(file, given, &config, NULL), 0);
    target.config = config;
    if (profile_check_arguments(profile, &target, NULL) < 0)
        return -1;
    ranks = profile_ranks(profile, &target);
    return ranks ? (int)json_integer_value(json_object_get(ranks, "count")) : 1;
}

static void test_only_whole_engines_are_saved(void **state)
{
    static const char mutual[] = "vllm serve m --ssl-certfile a --ssl-cert-reqs 2";
    static const struct {
        const char *line, *file;
        int ranks;
    } cases[] = {
        {"vllm serve m --nnodes 1 -tp 8", "", 1},
        {"vllm serve m -n 2", "", -1},
        {"vllm serve m --nnodes=16", "", -1},
        {"vllm serve m --headless", "", -1},
        {"sglang serve m --nnodes 2", "", -1},
        {"vllm serve m -dp 4 -dpl 2", "", -1},
        {"vllm serve m -dp 4 -dpl 4 -dpr 0 -dph", "", 4},
        {"vllm serve m -dp 2 -dpn 0", "", -1},
        {"vllm serve m -dp 1 -dpn 0", "", 1},
        {"vllm serve m -dp 2 -dpl 2 -dpm", "", 1},
        {"vllm serve m --data_parallel_size=2", "", 2},
        {"vllm serve m", "headless: true", -1},
        {"vllm serve m", "headless: no", 1},
        {"vllm serve m -n 1 -dp 2", "{nnodes: 2, data-parallel-size: 8}", 2},
        {"vllm serve m --kv-transfer-config OffloadingConnector", "kv-transfer-config: {a: b}", 1},
        {"vllm serve m", "kv-transfer-config: {kv_connector: OffloadingConnector}", 1},
        {"vllm serve m --ssl-certfile a --ssl-cert-reqs 1", "", 1},
        {"vllm serve m --ssl-cert-reqs 2", "", 1},
        {mutual, "", -1},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++)
        if (ranks_asked(NULL, cases[i].line, cases[i].file) != cases[i].ranks)
            fail_msg("%s with \"%s\"", cases[i].line, cases[i].file);
    assert_int_equal(ranks_asked("{`ready`: [{`exec`: {`command`: [`ask`]}}]}", mutual, ""), 1);
}

static void test_a_configuration_file_stands_for_flags(void **state)
{
    static const char *const cases[][2] = {
        {"# nothing\n", "[]"},
        {"\xef\xbb\xbfport: 80\r\napi_key: 'a b'\r\n", "[`--port`, `80`, `--api-key`, `a b`]"},
        {"---\na: yes\nb: false\nc: []\nd:\ne: [1, x]", "[`--a`, `--e`, `1`, `x`]"},
        {"a:\n  b_c: {d: true}", "[`--a`, `{\\`b_c\\`: {\\`d\\`: true}}`]"},
        {"port: 1\nport: 2", "[`--port`, `2`]"},
        {"given-flag: [1, 2]", "[]"},
        {"- port", NULL},
        {"a: 1\n---\nb: 2", NULL},
        {"a: [", NULL},
    };
    json_auto_t *given = parse("[`--given_flag=3`]");

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        json_auto_t *seen = NULL, *expected = cases[i][1] ? parse(cases[i][1]) : NULL;
        int r = config_file_parse(cases[i][0], given, &seen, NULL);

        if (expected ? !json_equal(seen, expected) : r == 0)
            fail_msg("%s gives %s", cases[i][0], json_dumps(seen, 0));
    }
}

static void test_quotes_and_small_letters_are_read(void **state)
{
    json_auto_t *recipe = recipe_for(
        NULL,
        "{`port`: `80`, `canary`: {`tolerance`: `0.5`, `request`: {`timeoutSeconds`: `3`,"
        " `statuses`: [`200`, `3xx`], `http`: {`method`: `post`, `scheme`: `HTTPS`, `path`: `/1`,"
        " `body`: {`port`: `1`, `method`: `a`}}}}}",
        "[]", "[]");
    json_auto_t *expected =
        parse("{`engine`: `custom`, `port`: 80, `canary`: [{`tolerance`: 0.5, `request`: {"
              "`timeoutSeconds`: 3, `statuses`: [200, `3xx`], `http`: {`method`: `POST`, `scheme`:"
              " `https`, `path`: `/1`, `body`: {`port`: `1`, `method`: `a`}}}}]}");

    (void)state;
    assert_true(json_equal(recipe, expected));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_name_has_a_valid_profile),
        cmocka_unit_test(test_engines_are_found_in_command_lines),
        cmocka_unit_test(test_only_auto_looks_for_an_engine),
        cmocka_unit_test(test_port_and_model_come_from_the_workload),
        cmocka_unit_test(test_a_model_is_a_path_or_in_a_hub_cache),
        cmocka_unit_test(test_further_files_of_a_model_are_found),
        cmocka_unit_test(test_the_port_of_ollama_is_part_of_an_address),
        cmocka_unit_test(test_only_some_hosts_are_sockets),
        cmocka_unit_test(test_requests_follow_certificate_and_prefix),
        cmocka_unit_test(test_engines_name_their_certificate_and_prefix),
        cmocka_unit_test(test_a_recipe_has_no_key),
        cmocka_unit_test(test_a_method_needs_its_flag),
        cmocka_unit_test(test_own_members_replace_those_of_the_base),
        cmocka_unit_test(test_small_profiles_are_valid),
        cmocka_unit_test(test_a_fresh_engine_is_not_put_to_sleep),
        cmocka_unit_test(test_infiniband_is_off_only_on_one_machine),
        cmocka_unit_test(test_ucx_loses_infiniband_only_for_one_rank),
        cmocka_unit_test(test_only_local_kv_connectors_are_saved),
        cmocka_unit_test(test_only_whole_engines_are_saved),
        cmocka_unit_test(test_a_configuration_file_stands_for_flags),
        cmocka_unit_test(test_quotes_and_small_letters_are_read),
        cmocka_unit_test(test_mistakes_are_named),
        cmocka_unit_test(test_a_recipe_is_no_profile),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
