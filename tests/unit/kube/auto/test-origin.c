/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "kube/auto/origin.h"

#define ASKED "Not asked again since the saved start: "

enum { SAVED = 1798761600 };

static void the_age_has_one_unit(void **state)
{
    static const struct {
        int seconds;
        const char *text;
    } rows[] = {{-30, "saved 0 s ago"},
                {119, "saved 119 s ago"},
                {120, "saved 2 min ago"},
                {47 * 3600, "saved 47 h ago"},
                {48 * 3600, "saved 2 days ago"}};
    json_auto_t *manifest = json_pack("{ss}", "created", "2027-01-01T00:00:00Z");

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        CLEANUP(free_ptr) char *age = auto_origin_age(manifest, SAVED + rows[i].seconds);

        assert_string_equal(age, rows[i].text);
    }
    assert_null(auto_origin_age(NULL, SAVED));
}

/* Takes the reference. */
static char *describe_services(json_t *list)
{
    json_auto_t *manifest = json_pack("{s{so*}}", "start_record", "services", list);

    return auto_origin_services(manifest);
}

static void services_are_named_briefly_whatever_the_manifest_has(void **state)
{
    static const char *const rows[][2] = {
        {"[\"127.0.0.1:80\"]", ASKED "127.0.0.1:80"},
        {"[\"a:1\", 5, \"\", \"[::1]:2\"]", ASKED "a:1, [::1]:2"},
        {"[\"a:1\", \"b:2\", \"c:3\", \"d:4\"]", ASKED "a:1, b:2 and 2 more"},
        {"[\"a\\n\\u001b[2J\\u00e4\"]", ASKED "a??[2J??"},
        {"[]", NULL},
        {"[null, {}]", NULL},
        {"{\"a\": 1}", NULL},
        {"", NULL}};
    CLEANUP(free_ptr) char *cut = describe_services(json_pack("[o]", json_sprintf("%9999d", 1)));

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        CLEANUP(free_ptr) char *text = describe_services(json_loads(rows[i][0], 0, NULL));

        assert_string_equal(text ? text : "", rows[i][1] ? rows[i][1] : "");
    }
    assert_true(strlen(cut) < 200);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_age_has_one_unit),
        cmocka_unit_test(services_are_named_briefly_whatever_the_manifest_has),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
