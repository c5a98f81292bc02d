/* SPDX-License-Identifier: Apache-2.0 */
/* Reports and answers. Their texts are fixed: agent and operator may be of different releases. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "kube/auto/messages.h"

#define ID "\"id\":\"auto-0123456789ab-01234567\""
#define DIGEST "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static void test_report(void **state)
{
    static const char text[] =
        "{\"state\":\"not-saved\",\"serial\":2," ID ",\"nodeClass\":\"x86-64-v3\",\"uid\":\"u\","
        "\"container\":\"c1\",\"version\":3,\"bytes\":5000000000,\"digest\":\"" DIGEST "\","
        "\"problem\":{\"code\":\"a\",\"message\":\"b\"},\"outdated\":1,"
        "\"whyOutdated\":{\"code\":\"c\",\"message\":\"d\"}}";
    CLEANUP(free_ptr) char *again = NULL;
    struct auto_report report;

    (void)state;
    assert_false(auto_report_parse(text, "another", &report));
    assert_true(auto_report_parse(text, "u", &report));
    assert_int_equal(report.state, AUTO_NOT_SAVED);
    again = auto_report_format(&report, "u");
    assert_string_equal(again, text);
}

static void test_answer(void **state)
{
    static const char text[] = "{\"action\":\"restore\",\"serial\":2,\"uid\":\"u\",\"version\":3}";
    CLEANUP(free_ptr) char *again = NULL;
    struct auto_answer answer;

    (void)state;
    assert_false(auto_answer_parse(text, "another", &answer));
    assert_true(auto_answer_parse(text, "u", &answer));
    assert_int_equal(answer.action, AUTO_RESTORE);
    again = auto_answer_format(&answer, "u");
    assert_string_equal(again, text);
}

static void test_answer_with_digest(void **state)
{
    static const char text[] = "{\"action\":\"restore\",\"serial\":2,\"uid\":\"u\",\"version\":3,"
                               "\"digest\":\"" DIGEST "\",\"coldSeconds\":51}";
    CLEANUP(free_ptr) char *again = NULL;
    struct auto_answer answer;

    (void)state;
    assert_true(auto_answer_parse(text, "u", &answer));
    assert_int_equal(answer.cold_seconds, 51);
    again = auto_answer_format(&answer, "u");
    assert_string_equal(again, text);
}

static void test_invalid_messages(void **state)
{
    static const char *const texts[] = {
        NULL,
        "[]",
        "{\"uid\":\"u\",\"state\":\"cold\",\"action\":\"save\",\"serial\":0," ID "}",
        "{\"uid\":\"u\",\"state\":\"cold\",\"action\":\"save\",\"serial\":4294967297," ID "}",
        "{\"uid\":\"u\",\"state\":\"cold\",\"action\":\"save\",\"serial\":1,\"version\":-1," ID "}",
        "{\"uid\":\"u\",\"state\":\"new\",\"action\":\"new\",\"serial\":1," ID "}",
        "{\"uid\":\"u\",\"state\":\"cold\",\"action\":\"restore\",\"serial\":1,\"id\":\"llm\"}",
    };
    struct auto_report report;
    struct auto_answer answer;

    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_false(auto_report_parse(texts[i], "u", &report));
        assert_false(auto_answer_parse(texts[i], "u", &answer));
    }
}

static void test_long_message_is_cut_between_characters(void **state)
{
    char text[AUTO_TEXT_MAXIMUM + 1] = "";
    struct auto_problem problem;

    (void)state;
    memset(text, 'x', AUTO_TEXT_MAXIMUM - 2);
    memcpy(text + AUTO_TEXT_MAXIMUM - 2, "\xc3\xa4", 3);
    problem = auto_problem_of("code", text);
    assert_int_equal(strlen(problem.message), AUTO_TEXT_MAXIMUM - 2);
}

/* A store that is away says nothing about the snapshot. */
static void test_outdated_codes(void **state)
{
    (void)state;
    assert_true(is_outdated_snapshot("target-template"));
    assert_true(is_outdated_snapshot("snapshot-missing"));
    assert_true(is_outdated_snapshot("snapshot-unsigned"));
    assert_true(is_outdated_snapshot("snapshot-altered"));
    assert_true(is_outdated_snapshot("snapshot-key"));
    assert_true(is_outdated_snapshot("model-changed"));
    assert_false(is_outdated_snapshot("keys-folder"));
    assert_false(is_outdated_snapshot("store-unreachable"));
    assert_false(is_outdated_snapshot("snapshot-read"));
    assert_false(is_outdated_snapshot(NULL));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_report),
        cmocka_unit_test(test_answer),
        cmocka_unit_test(test_answer_with_digest),
        cmocka_unit_test(test_invalid_messages),
        cmocka_unit_test(test_long_message_is_cut_between_characters),
        cmocka_unit_test(test_outdated_codes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
