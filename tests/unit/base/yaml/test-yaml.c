/* SPDX-License-Identifier: Apache-2.0 */
/* What is written as YAML is read as the same. */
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
#include "base/yaml/yaml-write.h"

static char *written_text(const json_t *tree)
{
    char *text = NULL;
    size_t length = 0;
    FILE *stream = open_memstream(&text, &length);

    assert_non_null(stream);
    yaml_write(tree, stream);
    assert_int_equal(fclose(stream), 0);
    return text;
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
        written = written_text(tree);
        if (yaml_parse_manifest(written, strlen(written), YAML_PROFILE, &again, NULL) < 0 ||
            !json_equal(json_array_get(again, 0), tree))
            fail_msg("'%s' is written as\n%s", text, written);
    }
}

static void test_form(void **state)
{
    json_auto_t *tree = json_pack("{s{ss ss} s[{ss sf sf si sb sn}] s{} s[]}", "metadata", "name",
                                  "web", "version", "1.10", "spec", "run", "one\ntwo\n", "cpu", 0.1,
                                  "whole", 2.0, "port", 80, "on", 1, "none", "empty", "list");
    CLEANUP(free_ptr) char *written = written_text(tree);

    (void)state;
    assert_string_equal(written, "metadata:\n  name: web\n  version: \"1.10\"\nspec:\n- run: |\n"
                                 "    one\n    two\n  cpu: 0.1\n  whole: 2.0\n  port: 80\n"
                                 "  \"on\": true\n  none: null\nempty: {}\nlist: []\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_written_is_read),
        cmocka_unit_test(test_form),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
