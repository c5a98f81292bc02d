/* SPDX-License-Identifier: Apache-2.0 */
/* The log: captures standard error and checks its lines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/basic/log.h"

static int old_stderr, written;

static int catch_stderr(void **state)
{
    (void)state;
    written = memfd_create("log", MFD_CLOEXEC);
    old_stderr = dup(STDERR_FILENO);
    return dup2(written, STDERR_FILENO) < 0 ? -1 : 0;
}

static int restore_stderr(void **state)
{
    (void)state;
    (void)dup2(old_stderr, STDERR_FILENO);
    (void)close(old_stderr);
    (void)close(written);
    log_configure(LOG_PLAIN, NULL);
    log_set_level(NULL);
    return 0;
}

/* Returns everything that was written. */
static const char *text(void)
{
    static char buffer[1 << 20];
    ssize_t length = pread(written, buffer, sizeof buffer - 1, 0);

    buffer[length > 0 ? length : 0] = 0;
    return buffer;
}

/* Parses the only line as JSON. */
static json_t *object(void)
{
    const char *line = text();
    json_t *json = json_loads(line, JSON_REJECT_DUPLICATES, NULL);

    assert_non_null(json);
    assert_ptr_equal(strchr(line, '\n'), line + strlen(line) - 1);
    return json;
}

static const char *member(const json_t *json, const char *name)
{
    return json_string_value(json_object_get(json, name));
}

static void test_plain(void **state)
{
    (void)state;
    log_configure(LOG_PLAIN, "program");
    log_info("number %d", 7);
    log_fields(LOG_LEVEL_ERROR,
               LOG_FIELDS(LOG_TEXT("a", "b"), LOG_TEXT("none", NULL), LOG_NUMBER("n", -3)), "text");
    log_fields(LOG_LEVEL_ERROR, LOG_FIELDS(LOG_TEXT("none", NULL)), "no fields");
    assert_string_equal(text(), "program: number 7\nprogram: text (a=b n=-3)\n"
                                "program: no fields\n");
}

static void test_json(void **state)
{
    json_t *json;

    (void)state;
    log_configure(LOG_JSON, "program");
    log_fields(LOG_LEVEL_WARNING,
               LOG_FIELDS(LOG_TEXT("text", "x"), LOG_TEXT("none", NULL), LOG_NUMBER("number", 12),
                          LOG_VALUE("value", "{\"deep\":[1,2]}")),
               "message %s", "here");
    json = object();
    assert_string_equal(member(json, "msg"), "message here");
    assert_string_equal(member(json, "level"), "warn");
    assert_string_equal(member(json, "text"), "x");
    assert_non_null(member(json, "time"));
    assert_null(json_object_get(json, "none"));
    assert_int_equal(json_integer_value(json_object_get(json, "number")), 12);
    assert_int_equal(json_array_size(json_object_get(json_object_get(json, "value"), "deep")), 2);
    json_decref(json);
}

static void test_json_escapes(void **state)
{
    json_t *json;

    (void)state;
    log_configure(LOG_JSON, NULL);
    log_fields(LOG_LEVEL_INFO, LOG_FIELDS(LOG_TEXT("bytes", "\xff\xc3\xa9\xed\xa0\x80\xc3")),
               "quote \" backslash \\ newline \n tab \t escape \x1b");
    json = object();
    assert_string_equal(member(json, "msg"), "quote \" backslash \\ newline \n tab \t escape \x1b");
    assert_string_equal(member(json, "bytes"),
                        "\xef\xbf\xbd\xc3\xa9\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd");
    json_decref(json);
}

static void test_levels(void **state)
{
    (void)state;
    log_set_level("warn");
    log_info("left out");
    log_warning("kept");
    log_set_level("debug");
    log_fields(LOG_LEVEL_DEBUG, NULL, "kept, too");
    log_set_level("nonsense");
    log_fields(LOG_LEVEL_DEBUG, NULL, "left out");
    assert_string_equal(text(), "kept\nkept, too\n");
}

/* Lines that are too long are truncated, but remain valid JSON. */
static void test_long(void **state)
{
    char *lengthy = malloc(2 << 20);
    json_t *json;

    (void)state;
    assert_non_null(lengthy);
    memset(lengthy, 1, 2 << 20);
    lengthy[(2 << 20) - 1] = 0;
    log_configure(LOG_JSON, NULL);
    log_fields(LOG_LEVEL_INFO, LOG_FIELDS(LOG_TEXT("lengthy", lengthy)), "%s", lengthy);
    json = object();
    assert_int_equal(strlen(member(json, "msg")), 1 << 16);
    assert_null(json_object_get(json, "lengthy"));
    json_decref(json);
    free(lengthy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_plain, catch_stderr, restore_stderr),
        cmocka_unit_test_setup_teardown(test_json, catch_stderr, restore_stderr),
        cmocka_unit_test_setup_teardown(test_json_escapes, catch_stderr, restore_stderr),
        cmocka_unit_test_setup_teardown(test_levels, catch_stderr, restore_stderr),
        cmocka_unit_test_setup_teardown(test_long, catch_stderr, restore_stderr),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
