/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/canary.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "operations/hooks/sequence.h"

enum { EXPECTED_MAXIMUM = 256 << 10, EXCERPT_LENGTH = 100 };

/* The parser has limited the depth. NOLINTNEXTLINE(misc-no-recursion) */
static bool values_agree(json_t *expected, json_t *actual, double tolerance)
{
    const char *name;
    json_t *member;

    if (json_is_number(expected) && json_is_number(actual)) {
        double difference = json_number_value(expected) - json_number_value(actual);

        return difference <= tolerance && -difference <= tolerance;
    }
    if (!actual || json_typeof(expected) != json_typeof(actual) ||
        json_array_size(expected) != json_array_size(actual) ||
        json_object_size(expected) != json_object_size(actual))
        return false;
    for (size_t i = 0; i < json_array_size(expected); i++) {
        if (!values_agree(json_array_get(expected, i), json_array_get(actual, i), tolerance))
            return false;
    }
    json_object_foreach(expected, name, member)
    {
        if (!values_agree(member, json_object_get(actual, name), tolerance))
            return false;
    }
    return !json_is_string(expected) || json_equal(expected, actual);
}

static bool have_same_type(const json_t *expected, const json_t *actual)
{
    if (json_is_number(expected))
        return json_is_number(actual);
    if (json_is_boolean(expected))
        return json_is_boolean(actual);
    return actual && json_typeof(expected) == json_typeof(actual);
}

static double tolerance_at(const json_t *canary, const char *pointer)
{
    const json_t *near = json_object_get(canary, "near");

    for (size_t i = 0; i < json_array_size(near); i++) {
        if (text_equal(json_string_value(json_array_get(near, i)), pointer))
            return json_number_value(json_object_get(canary, "tolerance"));
    }
    return 0;
}

static char *excerpt_of(const json_t *value)
{
    CLEANUP(free_ptr)
    char *text = value ? json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII |
                                               JSON_REAL_PRECISION(7))
                       : NULL;

    if (!text)
        return text_copy("nothing");
    return text_format("%.*s%s", EXCERPT_LENGTH, text, strlen(text) > EXCERPT_LENGTH ? "..." : "");
}

static int report_difference(const char *pointer, const json_t *expected, const json_t *actual,
                             struct error *error)
{
    CLEANUP(free_ptr) char *before = excerpt_of(expected), *now = excerpt_of(actual);

    return error_set(error, "canary-differs", 0,
                     "It answers the canary with %s%s%.100s, but answered %s before the checkpoint",
                     now, *pointer ? " at " : "", pointer, before);
}

int canary_compare(const json_t *canary, const json_t *expected, json_t *answer,
                   struct error *error)
{
    const bool exact = json_is_true(json_object_get(expected, "exact"));
    const char *pointer;
    json_t *value;

    json_object_foreach(json_object_get(expected, "values"), pointer, value)
    {
        json_t *actual = hook_answer_at(answer, pointer);

        if (exact ? !values_agree(value, actual, tolerance_at(canary, pointer))
                  : !have_same_type(value, actual))
            return report_difference(pointer, value, actual, error);
    }
    return 0;
}

/* Without any pointer, the whole answer counts. */
static json_t *pointers_of(const json_t *canary)
{
    json_t *pointers = json_array();

    (void)json_array_extend(pointers, json_object_get(canary, "equal"));
    (void)json_array_extend(pointers, json_object_get(canary, "near"));
    if (json_array_size(pointers) == 0)
        (void)json_array_append_new(pointers, json_string(""));
    return pointers;
}

int canary_expect(const json_t *canary, json_t *first, json_t *second, json_t **ret_expected,
                  struct error *error)
{
    json_auto_t *pointers = pointers_of(canary), *values = json_object();
    bool exact = true;

    for (size_t i = 0; i < json_array_size(pointers); i++) {
        const char *pointer = json_string_value(json_array_get(pointers, i));
        json_t *earlier = hook_answer_at(first, pointer), *later = hook_answer_at(second, pointer);

        /* Versions of an engine differ in what their answers contain. */
        if (!earlier && !later)
            continue;
        exact = exact && later && values_agree(later, earlier, tolerance_at(canary, pointer));
        if (later && have_same_type(later, earlier))
            (void)json_object_set(values, pointer, later);
    }
    if (json_object_size(values) == 0)
        return error_set(error, "canary-failed", 0,
                         "The answers to the canary have no value to compare, such as '%.100s'",
                         json_string_value(json_array_get(pointers, 0)));
    if (json_dumpb(values, NULL, 0, JSON_COMPACT) > EXPECTED_MAXIMUM)
        return error_set(error, "canary-failed", 0,
                         "The values in the answer to the canary have more than %d KiB",
                         EXPECTED_MAXIMUM >> 10);
    *ret_expected = json_build("{sb sO}", "exact", (int)exact, "values", values);
    return 0;
}
