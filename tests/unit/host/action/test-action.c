/* SPDX-License-Identifier: Apache-2.0 */
/* The form of actions, the settings of a target, and hiding its key. tests/root/hook-actions.py
 * runs actions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/action/action.h"
#include "host/action/key.h"

/* Takes ' for ". */
static json_t *parse_quoted(const char *text)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    json_t *value;

    for (char *quote = copy; (quote = strchr(quote, '\''));)
        *quote = '"';
    value = json_loads(copy, JSON_ALLOW_NUL, NULL);
    assert_non_null(value);
    return value;
}

static void test_valid_actions_and_their_names(void **state)
{
    static const char *const cases[][2] = {
        {"{'http':{'path':'/health'}}", "GET /health"},
        {"{'http':{'path':'/sleep?key=x','method':'POST','port':80,'scheme':'https','body':null,"
         "'headers':{'X-A':'b'}},'timeoutSeconds':86400,'attemptSeconds':0.5,'periodSeconds':1,"
         "'initialDelaySeconds':0,'repeat':true,'successThreshold':2,'statuses':[200,'3xx'],"
         "'missing':[],'fatal':[500],'optional':true,'advice':'x','keep':{'model':'/data/0/id'}}",
         "POST /sleep"},
        {"{'exec':{'command':['login','secret','']}}", "command login"},
        {"{'file':{'path':'/a\\u001b','create':true}}", "file /a?"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *action = parse_quoted(cases[i][0]);
        CLEANUP(free_ptr) char *name = hook_action_name(action);

        assert_int_equal(hook_action_check(action, NULL), 0);
        assert_string_equal(name, cases[i][1]);
    }
}

static void test_the_wrong_member_is_named(void **state)
{
    static const char *const cases[][2] = {
        {"[]", "exactly one"},
        {"{'http':{'path':'/'},'file':{'path':'/'}}", "exactly one"},
        {"{'http':'/'}", "'http'"},
        {"{'http':{}}", "'http.path'"},
        {"{'http':{'path':'@other/'}}", "'http.path'"},
        {"{'http':{'path':'/a b'}}", "'http.path'"},
        {"{'http':{'path':'/','host':'other'}}", "'http.host'"},
        {"{'http':{'path':'/','method':'CONNECT'}}", "'http.method'"},
        {"{'http':{'path':'/','port':65536}}", "'http.port'"},
        {"{'http':{'path':'/','port':1,'socket':'/s'}}", "'http.socket'"},
        {"{'http':{'path':'/','scheme':'file'}}", "'http.scheme'"},
        {"{'http':{'path':'/','headers':{'A':'b\\r\\nC: d'}}}", "'http.headers'"},
        {"{'http':{'path':'/','headers':{'A:':'b'}}}", "'http.headers'"},
        {"{'http':{'path':'/','headers':{'connection':'keep-alive'}}}", "'http.headers'"},
        {"{'exec':{'command':[]}}", "'exec.command'"},
        {"{'exec':{'command':['a',1]}}", "'exec.command'"},
        {"{'exec':{'command':['a\\u0000b']}}", "'exec.command'"},
        {"{'file':{'path':'relative'}}", "'file.path'"},
        {"{'file':{'path':'/a'},'timeoutSeconds':0}", "'timeoutSeconds'"},
        {"{'file':{'path':'/a'},'initialDelaySeconds':1e300}", "'initialDelaySeconds'"},
        {"{'file':{'path':'/a'},'statuses':[]}", "'statuses'"},
        {"{'file':{'path':'/a'},'fatal':['']}", "'fatal'"},
        {"{'file':{'path':'/a'},'keep':{'model':'id'}}", "'keep'"},
        {"{'file':{'path':'/a'},'timeout':1}", "'timeout'"},
    };
    const struct hook_target nobody = {0};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *action = parse_quoted(cases[i][0]);
        CLEANUP(error_done) struct error error = ERROR_INIT;

        assert_true(hook_action_run(&nobody, action, NULL, &error) < 0);
        assert_string_equal(error.code, "hook-invalid");
        if (!strstr(error.message, cases[i][1]))
            fail_msg("%s: %s", cases[i][0], error.message);
    }
}

static void test_a_key_is_only_described(void **state)
{
    json_auto_t *good = parse_quoted("{'flags':['-k'],'fileFlags':[],'separator':','}");
    json_auto_t *literal = parse_quoted("{'value':'secret'}");
    json_auto_t *empty = parse_quoted("{'files':['']}");

    (void)state;
    assert_int_equal(hook_key_check(good, NULL), 0);
    assert_true(hook_key_check(literal, NULL) < 0);
    assert_true(hook_key_check(empty, NULL) < 0);
}

static void test_settings_of_a_target(void **state)
{
    static const char *const cases[][3] = {
        {"['--port']", "['PORT']", "2"},
        {"['-p','--port']", "[]", "3"},
        {"['--switch','--last','--po']", "['EMPTY','POR','PORT']", "4"},
        {"['--absent']", "['NAME']", NULL},
    };
    json_auto_t *arguments = parse_quoted(
        "['serve','--port','1','--switch','--port=2','--portal','9','-p','3','--last']");
    json_auto_t *environment = parse_quoted("['EMPTY=','NAME','PORT=4']");
    const struct hook_target target = {.arguments = arguments, .environment = environment};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_auto_t *flags = parse_quoted(cases[i][0]), *variables = parse_quoted(cases[i][1]);
        CLEANUP(free_ptr) char *value = hook_target_setting(&target, flags, variables);

        assert_true(text_equal(value, cases[i][2]));
    }
}

static void test_given_arguments_precede_those_of_processes(void **state)
{
    json_auto_t *arguments = parse_quoted("['sh','-c','serve']");
    const struct hook_target target = {.pid = getpid(), .arguments = arguments};
    json_auto_t *commands = hook_target_commands(&target);

    (void)state;
    assert_int_equal(json_array_size(commands), 2);
    assert_true(json_equal(json_array_get(commands, 0), arguments));
    assert_string_equal(json_string_value(json_array_get(json_array_get(commands, 1), 0)),
                        program_invocation_name);
}

static void test_a_hidden_key_leaves_answers_usable(void **state)
{
    static const char *const cases[][3] = {
        {"long-secret", "xlong-secretlong-secret.", "x******."},
        {"long/secret", "[\"long\\/secret\"]", "[\"***\"]"},
        {"long-secret", "{\"long-secret\": 1}", "{\"***\": 1}"},
        {"test", "{\"id\": \"test-model\"}", "{\"id\": \"test-model\"}"},
        {"test", "bad key: test", "bad key: ***"},
        {"1", "{\"1\": 1, \"a\": \"1 1\"}", "{\"1\":1,\"a\":\"*** ***\"}"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        CLEANUP(free_ptr) char *text = text_copy(cases[i][1]);

        hook_key_hide(cases[i][0], &text);
        assert_string_equal(text, cases[i][2]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_valid_actions_and_their_names),
        cmocka_unit_test(test_the_wrong_member_is_named),
        cmocka_unit_test(test_a_key_is_only_described),
        cmocka_unit_test(test_settings_of_a_target),
        cmocka_unit_test(test_given_arguments_precede_those_of_processes),
        cmocka_unit_test(test_a_hidden_key_leaves_answers_usable),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
