/* SPDX-License-Identifier: Apache-2.0 */
/* Manifests in YAML: the types of scalars are those that kubectl 1.34 gives them, and what is
 * written is read as the same. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "kube/client/yaml-tree.h"

static void expect(const char *yaml, const char *json)
{
    json_auto_t *objects = NULL, *wanted = json_loads(json, 0, NULL);
    struct error error = ERROR_INIT;

    assert_non_null(wanted);
    if (yaml_parse_objects(yaml, strlen(yaml), &objects, &error) < 0)
        fail_msg("%s: %s", yaml, error.message);
    if (!json_equal(objects, wanted))
        fail_msg("%s is %s", yaml, json_dumps(objects, JSON_COMPACT));
}

static void test_types(void **state)
{
    (void)state;
    expect("[yes, Yes, no, on, off, y, n, Y, true, TRUE, False, NO, tRue]",
           "[[true, true, false, true, false, true, false, true, true, true, false, false, "
           "\"tRue\"]]");
    expect("[0644, 0o644, 0x1F, 0b11, 1_000, +5, -7, 08, 09.5, 1e3, 1.10, .5, 1., 0.1, 1__0, _1]",
           "[[420, 420, 31, 3, 1000, 5, -7, 8.0, 9.5, 1000.0, 1.1, 0.5, 1.0, 0.1, 10, \"_1\"]]");
    expect("[-0644, -0b11, 0x, 0o9, 2001-01-01, 1:30, =, <<, 1.2.3, 1e, '1', !!str 1, 0x-1, 0 1]",
           "[[-420, -3, \"0x\", \"0o9\", \"2001-01-01\", \"1:30\", \"=\", \"<<\", \"1.2.3\", "
           "\"1e\", \"1\", \"1\", \"0x-1\", \"0 1\"]]");
    expect("[~, null, Null, nUll, '', 'null', \"~\"]",
           "[[null, null, null, \"nUll\", \"\", \"null\", \"~\"]]");
    expect("{1: a, true: b, n: c, null: d}", "[{\"1\": \"a\", \"true\": \"b\", \"n\": \"c\", "
                                             "\"null\": \"d\"}]");
}

static void test_documents(void **state)
{
    json_t *objects = NULL;
    struct error error = ERROR_INIT;

    (void)state;
    expect("a: 1\n---\n---\n# nothing\n---\nb: 2\n...\n", "[{\"a\": 1}, {\"b\": 2}]");
    expect("", "[]");
    assert_true(yaml_parse_objects("a: 1\n---\nb: [", 14, &objects, &error) < 0);
    assert_true(error_is(&error, "yaml-syntax"));
    assert_null(objects);
    error_done(&error);
    assert_true(yaml_parse_objects("!!binary aGk=", 13, &objects, NULL) < 0);
}

/* Texts of characters that mean something somewhere in YAML. */
static void test_written_is_read(void **state)
{
    static const char *const parts[] = {"a",
                                        " ",
                                        "\n",
                                        "\t",
                                        ":",
                                        "#",
                                        "-",
                                        "'",
                                        "\"",
                                        "\\",
                                        "?",
                                        "1",
                                        ".",
                                        "e",
                                        "{",
                                        "]",
                                        ",",
                                        "&",
                                        "*",
                                        "!",
                                        "%",
                                        "@",
                                        "~",
                                        "y",
                                        "n",
                                        "0",
                                        "x",
                                        "\x7f",
                                        "\xc2\x85",
                                        "\xe2\x80\xa8",
                                        "\xef\xbb\xbf",
                                        "\xf0\x9f\x98\x80",
                                        "\x01",
                                        "|",
                                        ">",
                                        "=",
                                        "<",
                                        "_",
                                        "+",
                                        "\r"};
    uint64_t random = 1;

    (void)state;
    for (size_t round = 0; round < 20000; round++) {
        json_auto_t *tree = json_array(), *again = NULL;
        CLEANUP(free_ptr) char *text = text_copy("");
        CLEANUP(free_ptr) char *written = NULL;
        size_t length = round % 6;

        while (length-- > 0) {
            char *longer;

            random = random * 6364136223846793005U + 1442695040888963407U;
            longer =
                text_format("%s%s", text, parts[(random >> 33) % (sizeof parts / sizeof *parts)]);
            free(text);
            text = longer;
        }
        (void)json_array_append_new(tree, json_pack("{ss}", "key", text));
        (void)json_array_append_new(tree, json_pack("{ss}", text, "value"));
        written = yaml_write(tree);
        if (yaml_parse_objects(written, strlen(written), &again, NULL) < 0 ||
            !json_equal(json_array_get(again, 0), tree))
            fail_msg("'%s' is written as\n%s", text, written);
    }
}

static void test_form(void **state)
{
    json_auto_t *tree = json_pack("{s{ss ss} s[{ss sf sf si sb sn}] s{} s[]}", "metadata", "name",
                                  "web", "version", "1.10", "spec", "run", "one\ntwo\n", "cpu", 0.1,
                                  "whole", 2.0, "port", 80, "on", 1, "none", "empty", "list");
    CLEANUP(free_ptr) char *written = yaml_write(tree);

    (void)state;
    assert_string_equal(written, "metadata:\n  name: web\n  version: \"1.10\"\nspec:\n- run: |\n"
                                 "    one\n    two\n  cpu: 0.1\n  whole: 2.0\n  port: 80\n"
                                 "  \"on\": true\n  none: null\nempty: {}\nlist: []\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_types),
        cmocka_unit_test(test_documents),
        cmocka_unit_test(test_written_is_read),
        cmocka_unit_test(test_form),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
