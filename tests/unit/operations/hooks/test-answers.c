/* SPDX-License-Identifier: Apache-2.0 */
/* What hooks take from answers, and what they record. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/hooks/canary.h"
#include "operations/hooks/record.h"
#include "operations/hooks/sequence.h"

#define CANARY "{'equal': ['/text', '/absent'], 'near': ['/numbers'], 'tolerance': 0.1}"
#define ANSWER "{'id': 1, 'text': 'Paris', 'numbers': [-1.0, {'a': 2}]}"
#define REQUEST "{'http': {'path': '/'}}"

/* JSON with single quotes. */
static json_t *json_of(const char *text)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    json_t *value;

    for (char *quote = copy; (quote = strchr(quote, '\''));)
        *quote = '"';
    value = json_loads(copy, JSON_DECODE_ANY, NULL);
    assert_non_null(value);
    return value;
}

static void pointers_follow_the_standard(void **state)
{
    static const char *const absent[] = {"a", "/x", "/list/2", "/list/-1", "/list/a", "/list/0/0"};
    json_auto_t *answer = json_of("{'a/b': {'~1': 1}, '': 2, 'list': [3, {'0': 4}]}");

    (void)state;
    assert_ptr_equal(hook_answer_at(answer, ""), answer);
    assert_int_equal(json_integer_value(hook_answer_at(answer, "/a~1b/~01")), 1);
    assert_int_equal(json_integer_value(hook_answer_at(answer, "/")), 2);
    assert_int_equal(json_integer_value(hook_answer_at(answer, "/list/1/0")), 4);
    for (size_t i = 0; i < sizeof absent / sizeof absent[0]; i++)
        assert_null(hook_answer_at(answer, absent[i]));
}

static void kept_values_fill_bodies(void **state)
{
    json_auto_t *kept = json_of("{'model': '$(model) é'}");
    json_auto_t *body =
        json_of("{'a': ['$(model)', 1], 'b': '$(x) $($(model)) $(', '$(model)': ''}");
    json_auto_t *filled = hook_body_fill(body, kept);
    json_auto_t *expected =
        json_of("{'a': ['$(model) é', 1], 'b': '$(x) $($(model) é) $(', '$(model)': ''}");

    (void)state;
    assert_true(json_equal(filled, expected));
    assert_false(json_equal(body, expected));
}

/* Whether a copy passes with this answer, after its source has answered ANSWER and `second`. */
static bool copy_passes(const char *second, const char *of_copy)
{
    json_auto_t *canary = json_of(CANARY), *one = json_of(ANSWER), *two = json_of(second);
    json_auto_t *answer = json_of(of_copy), *expected = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    assert_int_equal(canary_expect(canary, one, two, &expected, NULL), 0);
    if (canary_compare(canary, expected, answer, &error) == 0)
        return true;
    assert_string_equal(error.code, "canary-differs");
    return false;
}

static void copies_answer_like_their_source(void **state)
{
    (void)state;
    assert_true(copy_passes(ANSWER, "{'id': 2, 'text': 'Paris', 'numbers': [-1.05, {'a': 2.05}]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Rome', 'numbers': [-1.0, {'a': 2}]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Paris', 'numbers': [-1.2, {'a': 2}]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Paris', 'numbers': [-1.0, {'a': 2.2}]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Paris', 'numbers': [null, {'a': 2}]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Paris', 'numbers': [-1.0, {'b': 2}]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Paris', 'numbers': [-1.0, {'a': 2}, 0]}"));
    assert_false(copy_passes(ANSWER, "{'text': 'Paris'}"));
    assert_false(copy_passes(ANSWER, "'Internal error'"));
}

static void varying_answers_leave_their_form(void **state)
{
    const char *other = "{'text': 'Lyon', 'numbers': [-1.0, {'a': 2}]}";

    (void)state;
    assert_true(copy_passes(other, "{'text': 'Rome', 'numbers': []}"));
    assert_false(copy_passes(other, "{'text': null, 'numbers': []}"));
    assert_false(copy_passes(other, "{'text': 'Rome'}"));
    assert_true(copy_passes("{'text': 'Paris'}", "{'text': 'Rome'}"));
}

static void a_canary_needs_a_value(void **state)
{
    json_auto_t *canary = json_of(CANARY), *answer = json_of("{'error': 1}"), *expected = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    (void)state;
    assert_true(canary_expect(canary, answer, answer, &expected, &error) < 0);
    assert_string_equal(error.code, "canary-failed");
}

static void null_instead_of_numbers_is_nan(void **state)
{
    static const struct {
        const char *answer;
        bool is_sound;
    } cases[] = {{"{'text': '', 'numbers': [null]}", false},
                 {"{'text': '', 'numbers': [[null], [null]]}", false},
                 {"{'text': '', 'numbers': [null, -1.5]}", true},
                 {"{'text': '', 'numbers': []}", true},
                 {"{'text': '', 'numbers': null}", true}};
    json_auto_t *canary = json_of(CANARY);

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        json_auto_t *answer = json_of(cases[i].answer), *expected = NULL;

        assert_int_equal(canary_expect(canary, answer, answer, &expected, NULL) == 0,
                         cases[i].is_sound);
    }
}

static void records_hide_secrets(void **state)
{
    json_auto_t *recipe = json_of(
        "{'engine': 'own', 'model': 'https://me:hush@host/m', 'canary': {'request': " REQUEST "},"
        " 'ready': [{'http': {'path': '/', 'headers': {'Authorization': 'Basic hush', 'A': 'b'}}}],"
        " 'warmUp': [{'http': {'path': '/?max_tokens=4&api_key=hush'}},"
        "            {'http': {'path': '/', 'body': {'login': {'password': 'hush'}}}}],"
        " 'pause': [{'name': 'unused', 'wake': [" REQUEST "]}, {'name': 'used', 'wake': [" REQUEST
        "], 'prepare': [{'exec': {'command': ['pause', '--api-key', 'hush']}}]}]}");
    struct hooks_record record = {.recipe = recipe,
                                  .method = json_array_get(json_object_get(recipe, "pause"), 1)};
    json_auto_t *member = NULL;
    CLEANUP(free_ptr) char *text = NULL;

    (void)state;
    assert_int_equal(hooks_record_check_secrets(recipe, NULL), 0);
    assert_int_equal(hooks_record_write(&record, &member, NULL), 0);
    text = json_dumps(member, 0);
    assert_null(strstr(text, "hush"));
    assert_null(strstr(text, "unused"));
    assert_non_null(strstr(text, "\"A\": \"b\""));
    assert_non_null(strstr(text, "/?max_tokens=4&api_key=***"));
    assert_int_equal(hooks_record_read(member, &record, NULL), 0);
    assert_string_equal(json_string_value(json_object_get(record.method, "name")), "used");
    assert_null(record.expected);
}

static void restores_need_no_secret_query(void **state)
{
    json_auto_t *plain = json_of("{'canary': [{'request': {'http': {'path': '/?max_tokens=4'}}}]}");
    json_auto_t *secret = json_of("{'pause': [{'wake': [{'http': {'path': '/?token=hush'}}]}]}");
    CLEANUP(error_done) struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(hooks_record_check_secrets(plain, NULL), 0);
    assert_true(hooks_record_check_secrets(secret, &error) < 0);
    assert_string_equal(error.code, "hook-secret");
    assert_null(strstr(error.message, "hush"));
}

static void records_fit_into_a_manifest(void **state)
{
    json_auto_t *recipe = json_of("{'engine': 'own'}"), *deep = json_array(), *member = NULL;
    struct hooks_record record = {.recipe = recipe};

    (void)state;
    for (int i = 0; i < 32; i++)
        deep = json_pack("[o]", deep);
    record.expected = deep;
    assert_true(hooks_record_write(&record, &member, NULL) < 0);
}

static void invalid_records_are_refused(void **state)
{
    static const char *const members[] = {
        "null",
        "{}",
        "{'recipe': {'engine': 'a'}, 'kept': []}",
        "{'recipe': {'engine': 'a'}, 'ranks': {'count': 0}}",
        "{'recipe': {'engine': 'a'}, 'config': {'commands': [1]}}",
        ("{'recipe': {'engine': 'a', 'canary': [{'request': " REQUEST "}]},"
         " 'answer': {'exact': true, 'values': {'': 1}}}"),
        "{'recipe': {'engine': 'a'}, 'kept': {'model': 1}}",
        "{'recipe': {'engine': 'a'}, 'answer': {'exact': true, 'values': {'': 1}}}",
        ("{'recipe': {'engine': 'a', 'canary': {'request': " REQUEST "}}}"),
        ("{'recipe': {'engine': 'a', 'canary': {'request': " REQUEST "}},"
         " 'answer': {'exact': true, 'values': {}}}"),
        "{'recipe': {'engine': 'a', 'pause': [{'name': 'a', 'wake': [{'mail': {}}]}]}}",
    };
    struct hooks_record record;

    (void)state;
    assert_int_equal(hooks_record_read(NULL, &record, NULL), 0);
    assert_null(record.recipe);
    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        CLEANUP(error_done) struct error error = ERROR_INIT;
        json_auto_t *member = json_of(members[i]);

        assert_true(hooks_record_read(member, &record, &error) < 0);
        assert_string_equal(error.code, "snapshot-manifest");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pointers_follow_the_standard),
        cmocka_unit_test(kept_values_fill_bodies),
        cmocka_unit_test(copies_answer_like_their_source),
        cmocka_unit_test(varying_answers_leave_their_form),
        cmocka_unit_test(a_canary_needs_a_value),
        cmocka_unit_test(null_instead_of_numbers_is_nan),
        cmocka_unit_test(records_hide_secrets),
        cmocka_unit_test(restores_need_no_secret_query),
        cmocka_unit_test(records_fit_into_a_manifest),
        cmocka_unit_test(invalid_records_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
