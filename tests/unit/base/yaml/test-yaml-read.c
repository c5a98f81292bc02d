/* SPDX-License-Identifier: Apache-2.0 */
/* Reading YAML and JSON. Where kubectl accepts a text, the expected values are those of kubectl. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-tree.h"

#define MARK "\xef\xbb\xbf"

/* In `json`, apostrophes stand for double quotes. */
static void expect_bytes(const char *data, size_t size, enum yaml_dialect dialect, const char *json)
{
    CLEANUP(free_ptr) char *quoted = text_copy(json);
    json_auto_t *documents = NULL, *wanted = NULL;
    struct error error = ERROR_INIT;

    for (char *at = quoted; (at = strchr(at, '\''));)
        *at = '"';
    wanted = json_loads(quoted, JSON_ALLOW_NUL, NULL);
    assert_non_null(wanted);
    if (yaml_parse_manifest(data, size, dialect, &documents, &error) < 0)
        fail_msg("%s: %s", data, error.message);
    if (!json_equal(documents, wanted))
        fail_msg("%s is %s", data, json_dumps(documents, JSON_COMPACT));
}

static void expect_in(enum yaml_dialect dialect, const char *text, const char *json)
{
    expect_bytes(text, strlen(text), dialect, json);
}

static void expect_read(const char *text, const char *json)
{
    expect_in(YAML_LIKE_KUBECTL, text, json);
}

static void expect_error(enum yaml_dialect dialect, const char *text, const char *message)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    json_t *documents = NULL;

    if (yaml_parse_manifest(text, strlen(text), dialect, &documents, &error) >= 0)
        fail_msg("%.200s is accepted", text);
    assert_null(documents);
    assert_string_equal(error.code, "yaml-syntax");
    if (!strstr(error.message, message))
        fail_msg("%.200s: %s", text, error.message);
}

static void test_scalars(void **state)
{
    (void)state;
    expect_read(
        "[yes, Yes, no, on, off, y, n, Y, true, TRUE, False, NO, tRue]",
        "[[true, true, false, true, false, true, false, true, true, true, false, false, 'tRue']]");
    expect_read("[0644, 0o644, 0x1F, 0b11, 1_000, +5, -7, 08, 09.5, 1e3, 1.10, .5, 1., 1__0, _1]",
                "[[420, 420, 31, 3, 1000, 5, -7, 8, 9.5, 1000, 1.1, 0.5, 1, 10, '_1']]");
    expect_read("[-0644, -0b11, 0b-1, 0x, 0o9, 0x-1, 0x0x1, .5_0, ._5, 1e999, 1e-999]",
                "[[-420, -3, -1, '0x', '0o9', '0x-1', '0x0x1', 0.5, '._5', '1e999', 0]]");
    expect_read("[2001-01-01, 1:30, =, <<, 1.2.3, 1e, '1', 0 1, .inf]",
                "[['2001-01-01', '1:30', '=', '<<', '1.2.3', '1e', '1', '0 1', '.inf']]");
    expect_read("[-9223372036854775808, 0xFFFFFFFFFFFFFFFF, 0x1FFFFFFFFFFFFFFFF]",
                "[[-9223372036854775808, 18446744073709551615.0, '0x1FFFFFFFFFFFFFFFF']]");
    expect_read("[~, null, Null, nUll, '', 'null', \"~\", \"a\\0b\"]",
                "[[null, null, null, 'nUll', '', 'null', '~', 'a\\u0000b']]");
    expect_read("- \"a\\'b\\\\'\"\n- 'c\\'\n- d\\'\n",
                "[['a\\u0027b\\\\\\u0027', 'c\\\\', 'd\\\\\\u0027']]");
    expect_read("[c:, {d:}, {\"e\":}, 'f:,']", "[['c:', {'d:': null}, {'e': null}, 'f:,']]");
    expect_read("a: |\n  last line", "[{'a': 'last line\\n'}]");
}

static void test_tags(void **state)
{
    (void)state;
    expect_read(
        "[!!str 1, ! 1, !own 1, !!int '0x10', !!float 1, !!bool 'on', !!null '', !!str ~, "
        "!!binary /2gA, !!timestamp 2001-01-01, !!set {a: 1}]",
        "[['1', '1', '1', 16, 1, true, null, '~', '\\ufffdh\\u0000', '2001-01-01', {'a': 1}]]");
    expect_error(YAML_LIKE_KUBECTL, "a: 1\nb: !!int 1.5", "Line 2: the value does not fit its tag");
    expect_error(YAML_LIKE_KUBECTL, "!!bool 1", "does not fit");
    expect_error(YAML_LIKE_KUBECTL, "!!binary a", "does not fit");
}

static void test_keys(void **state)
{
    (void)state;
    expect_read(
        "{0x10: a, on: b, n: c, 'y': d, 1.0: e, 1e6: f, 123456.789: g, .Inf: h, a: 1, a: 2}",
        "[{'16': 'a', 'true': 'b', 'false': 'c', 'y': 'd', '1': 'e', '1e+06': 'f', "
        "'123456.79': 'g', '.inf': 'h', 'a': 2}]");
    expect_read("a: {x: 1}\na: {z: 2}\n", "[{'a': {'z': 2}}]");
    expect_error(YAML_LIKE_KUBECTL, "name: {{ .Values.name }}", "template");
}

static void test_aliases(void **state)
{
    static const char twice[] = "[&a {b: {}}, *a]";
    json_auto_t *documents = NULL;
    const json_t *list;

    (void)state;
    expect_read("[&a 1, *a, &a [&a 2], *a, {*a : 3}]", "[[1, 1, [2], 2, {'2': 3}]]");
    expect_read("[&m {a: 1, b: 1}, {a: 0, <<: [*m, {b: 2, c: 2, d: 2}], d: 3, '<<': 4}]",
                "[[{'a': 1, 'b': 1}, {'a': 1, 'b': 1, 'c': 2, 'd': 3, '<<': 4}]]");
    expect_in(YAML_LIKE_KUSTOMIZE, "{a: 0, <<: {a: 1}}", "[{'a': 0}]");
    expect_error(YAML_LIKE_KUBECTL, "<<: [1]", "needs a mapping");
    expect_error(YAML_LIKE_KUBECTL, "&a [*a]", "its own anchor");
    expect_error(YAML_LIKE_KUBECTL, "&a 1\n---\n*a", "Line 3: an alias has no anchor");
    assert_int_equal(yaml_parse_manifest(twice, strlen(twice), YAML_LIKE_KUBECTL, &documents, NULL),
                     0);
    list = json_array_get(documents, 0);
    assert_ptr_not_equal(json_object_get(json_array_get(list, 0), "b"),
                         json_object_get(json_array_get(list, 1), "b"));
}

static void test_documents(void **state)
{
    (void)state;
    expect_read("", "[]");
    expect_read("# nothing\n---\n", "[]");
    expect_read("a: 1\n---\n--- # c\n# nothing\n---#c\nb: 2\n...\nignored: [\n--- {c: 3}",
                "[{'a': 1}, {'b': 2}, {'c': 3}]");
    expect_read("# c\n%YAML 1.1\n---\na: 1\n...\n%YAML 1.1\n---\nb: 2", "[{'a': 1}, {'b': 2}]");
    expect_read("a: 1\n%YAML 1.1\n# c\n---\nb: 2", "[{'a': 1}, {'b': 2}]");
    expect_read("{a: 1}\n---\n{\"b\": 2}", "[{'a': 1}, {'b': 2}]");
    expect_read("{\"a\": 1}\n---\nb: 2", "[{'a': 1}, {'b': 2}]");
    expect_error(YAML_LIKE_KUBECTL, "a:\n\tb: 1", "Line 2: a tab as indentation");
    expect_error(YAML_LIKE_KUBECTL, "a: 1\n---\nb: 1\n c: 2\n", "Line 4");
    expect_error(YAML_LIKE_KUBECTL, "a: 1\n---\n\nb: \x01\n", "Line 4");
}

static void test_json(void **state)
{
    (void)state;
    expect_read(" {\n\t\"a\": 1, \"a\": \"}\\\"\\/\"}{\"b\": [1.0, 1.5]} null\r\n" MARK "{}",
                "[{'a': '}\\'/'}, {'b': [1, 1.5]}, {}]");
    expect_read("{\"a\": [\"\\ud83d\\ude00\\ud83d!\\\\ud83d\\u0000\", 100000000000000000000]}",
                "[{'a': ['\\ud83d\\ude00\\ufffd!\\\\ud83d\\u0000', 1e20]}]");
    expect_read("{\"a\": yes,}", "[{'a': true}]");
    expect_error(YAML_LIKE_KUBECTL, "{\"a\": 1}\n{\"b\":\n", "Line 3");
    expect_error(YAML_LIKE_KUBECTL, "{\"a\": 1} 2", "something else");
}

static void test_encodings(void **state)
{
    static const char little[] = "\xff\xfe-\0 \0\xe9\0\x3d\xd8\x00\xde\x3d\xd8\r\0\n\0";
    static const char big[] = "\xfe\xff\0{\0}\0{\0}";

    (void)state;
    expect_bytes(little, sizeof little - 1, YAML_LIKE_KUBECTL,
                 "[['\\u00e9\\ud83d\\ude00\\ufffd']]");
    expect_bytes(big, sizeof big - 1, YAML_LIKE_KUBECTL, "[{}, {}]");
    assert_true(yaml_parse_manifest(big + 2, sizeof big - 3, YAML_LIKE_KUBECTL, NULL, NULL) < 0);
    expect_read(MARK "k: |\r\n  x\r\n---\r\n" MARK "l: 1\r\nm: 2\r\n" MARK "---\r\no: 3",
                "[{'k': 'x\\n'}, {'l': 1, 'm': 2}, {'o': 3}]");
    expect_read("k: x\xe2\x82y\xf0\x80z # \xe9", "[{'k': 'x\\ufffdy\\ufffd\\ufffdz'}]");
    expect_in(YAML_SETTINGS, "k: x # \xe9", "[{'k': 'x'}]");
    expect_error(YAML_SETTINGS, "k: \xe9", "not valid UTF-8");
    expect_error(YAML_SETTINGS, "{\"k\": \"\xe9\"}", "not valid UTF-8");
    expect_error(YAML_SETTINGS, "k: \"\\0\"", "zero byte");
}

static void test_dialects(void **state)
{
    static const char text[] = "n: [1.0, 010, yes, ~, 'null']";

    (void)state;
    expect_in(YAML_LIKE_KUBECTL, text, "[{'false': [1, 8, true, null, 'null']}]");
    expect_in(YAML_LIKE_KUSTOMIZE, text, "[{'n': [1.0, 8, 'yes', null, 'null']}]");
    expect_in(YAML_PROFILE, text, "[{'n': [1.0, 8, true, null, 'null']}]");
    expect_in(YAML_SETTINGS, text, "[{'n': ['1.0', '010', 'yes', null, 'null']}]");
    expect_in(YAML_SETTINGS, "{\"a\": [1.10, true, null, \"\\ud83d\\ude00\"]}",
              "[{'a': ['1.10', 'true', null, '\\ud83d\\ude00']}]");
}

static void test_keys_that_stand_twice(void **state)
{
    static const char *const refused[][2] = {
        {"a: {b: 1}\nc: 2\na: {d: 3}", "Line 3: the key 'a' stands twice"},
        {"a:\n- {b: 1, 'b': 1}", "Line 2: the key 'b' stands twice"},
        {"x: &x {a: 1}\ny: {a: 2, <<: *x, a: 3}", "Line 2: the key 'a' stands twice"},
        {"{\"a\": {\"b\": 1,\n\"b\": 2}}", "Line 2: the key 'b' stands twice"},
        {"{\"a\": 1, \"\\u0061\": 2}", "stands twice"},
        {"{\"\": 1, \"\": 2}", "the key '' stands twice"},
        {"{\"a \\\"long\\\" name of a key\": 1, \"a \\\"long\\\" name of a key\": 2}",
         "the key 'a \\\"long\\\" name of a key' stands twice"}};
    static const char merged[] = "[&x {a: 1, b: 1}, &y {b: 2, c: 2}, {<<: *x, <<: *y, a: 3}]";
    json_auto_t *strict = NULL, *lenient = NULL;

    (void)state;
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        CLEANUP(error_done) struct error error = ERROR_INIT;
        const char *text = refused[i][0];
        json_auto_t *documents = NULL;

        assert_true(yaml_parse_strict(text, strlen(text), YAML_SETTINGS, &documents, &error) < 0);
        if (!strstr(error.message, refused[i][1]))
            fail_msg("%s: %s", text, error.message);
        assert_int_equal(yaml_parse_manifest(text, strlen(text), YAML_SETTINGS, &documents, NULL),
                         0);
    }
    assert_int_equal(yaml_parse_strict(merged, strlen(merged), YAML_PROFILE, &strict, NULL), 0);
    assert_int_equal(yaml_parse_manifest(merged, strlen(merged), YAML_PROFILE, &lenient, NULL), 0);
    assert_true(json_equal(strict, lenient));
}

/* Returns `start`, `count` times `open`, "1", and `count` times `close`. */
static char *repeat_around(const char *start, const char *open, const char *close, size_t count)
{
    char *text = allocate(strlen(start) + count * (strlen(open) + strlen(close)) + 2);
    char *end = stpcpy(text, start);

    for (size_t i = 0; i < count; i++)
        end = stpcpy(end, open);
    end = stpcpy(end, "1");
    for (size_t i = 0; i < count; i++)
        end = stpcpy(end, close);
    return text;
}

static void test_depth(void **state)
{
    static const char *const forms[][2] = {{"{\"a\":", "}"}, {"{a: ", "}"}, {"[", "]"}, {"- ", ""}};
    CLEANUP(free_ptr) char *half = repeat_around("", "[", "]", YAML_DEPTH_MAXIMUM - 1);
    CLEANUP(free_ptr) char *aliased = text_format("[&a %s, [*a]]", half);

    (void)state;
    for (size_t i = 0; i < sizeof forms / sizeof *forms; i++) {
        CLEANUP(free_ptr)
        char *fits = repeat_around("", forms[i][0], forms[i][1], YAML_DEPTH_MAXIMUM);
        CLEANUP(free_ptr)
        char *deep = repeat_around("", forms[i][0], forms[i][1], YAML_DEPTH_MAXIMUM + 1);
        json_auto_t *documents = NULL;

        assert_int_equal(
            yaml_parse_manifest(fits, strlen(fits), YAML_LIKE_KUBECTL, &documents, NULL), 0);
        expect_error(YAML_LIKE_KUBECTL, deep, "too deeply; the limit is 256 levels");
    }
    expect_error(YAML_LIKE_KUBECTL, aliased, "too deeply");
}

static void test_size(void **state)
{
    CLEANUP(free_ptr) char *json = repeat_around("{\"a\": [", "1,", "", YAML_VALUES_MAXIMUM);
    CLEANUP(free_ptr) char *yaml = repeat_around("", "1\n---\n", "", YAML_VALUES_MAXIMUM);
    CLEANUP(free_ptr) char *string = repeat_around("- &a ", "long", "", 10000);
    CLEANUP(free_ptr) char *copies = repeat_around(string, "\n- *a #", "", 100);
    CLEANUP(free_ptr) char *directives = repeat_around("", "%TAG !a! b\n", "", 101);
    CLEANUP(buffer_done) struct buffer bomb = BUFFER_INIT(4096);

    (void)state;
    expect_error(YAML_SETTINGS, json, "too many values; the limit is 100000");
    expect_error(YAML_SETTINGS, yaml, "too many values");
    expect_error(YAML_SETTINGS, directives, "more than 100 %TAG");
    expect_error(YAML_PROFILE, copies, "too many values");
    for (int i = 0; i < 40; i++)
        assert_int_equal(buffer_printf(&bomb, "- &a%d [%s%d, %s%d]\n", i + 1, i ? "*a" : "", i,
                                       i ? "*a" : "", i),
                         0);
    expect_error(YAML_LIKE_KUBECTL, bomb.data, "too many values; the limit is 2000000");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_scalars),
        cmocka_unit_test(test_tags),
        cmocka_unit_test(test_keys),
        cmocka_unit_test(test_aliases),
        cmocka_unit_test(test_documents),
        cmocka_unit_test(test_json),
        cmocka_unit_test(test_encodings),
        cmocka_unit_test(test_dialects),
        cmocka_unit_test(test_depth),
        cmocka_unit_test(test_size),
        cmocka_unit_test(test_keys_that_stand_twice),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
