/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/canary.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "operations/hooks/sequence.h"

enum { EXPECTED_MAXIMUM = 256 << 10, EXCERPT_LENGTH = 100, ANSWER_EXCERPT_LENGTH = 300 };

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

static char *excerpt_of(const json_t *value, int length)
{
    CLEANUP(free_ptr)
    char *text = value ? json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII |
                                               JSON_REAL_PRECISION(7))
                       : NULL;

    if (!text)
        return text_copy("nothing");
    return text_format("%.*s%s", length, text, strlen(text) > (size_t)length ? "..." : "");
}

static int report_difference(const char *pointer, const json_t *expected, const json_t *actual,
                             struct error *error)
{
    CLEANUP(free_ptr) char *before = excerpt_of(expected, EXCERPT_LENGTH);
    CLEANUP(free_ptr) char *now = excerpt_of(actual, EXCERPT_LENGTH);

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

/* The parser has limited the depth. NOLINTNEXTLINE(misc-no-recursion) */
static void count_numbers(const json_t *value, size_t *numbers, size_t *nulls)
{
    *numbers += json_is_number(value);
    *nulls += json_is_null(value);
    for (size_t i = 0; i < json_array_size(value); i++)
        count_numbers(json_array_get(value, i), numbers, nulls);
}

/* JSON has no NaN, so some engines write null instead. One null in place of all numbers may mean
 * that the engine does not offer them. */
static int check_numbers(const json_t *canary, json_t *answer, struct error *error)
{
    const json_t *near = json_object_get(canary, "near");
    CLEANUP(free_ptr) char *shown = NULL;
    size_t numbers = 0, nulls = 0;
    bool has_array = false;

    for (size_t i = 0; i < json_array_size(near); i++) {
        const json_t *value = hook_answer_at(answer, json_string_value(json_array_get(near, i)));

        count_numbers(value, &numbers, &nulls);
        has_array |= json_is_array(value);
    }
    if (numbers > 0 || nulls == 0 || (nulls == 1 && !has_array))
        return 0;
    shown = excerpt_of(answer, ANSWER_EXCERPT_LENGTH);
    return error_set(error, "canary-failed", 0,
                     "The source answers the canary with null instead of numbers, as engines do "
                     "that compute NaN, at %.100s: %s",
                     json_string_value(json_array_get(near, 0)), shown);
}

static int report_no_value(const json_t *pointers, const json_t *answer, struct error *error)
{
    CLEANUP(free_ptr) char *shown = excerpt_of(answer, ANSWER_EXCERPT_LENGTH);

    return error_set(error, "canary-failed", 0,
                     "The answers to the canary have no value to compare, such as '%.100s': %s",
                     json_string_value(json_array_get(pointers, 0)), shown);
}

int canary_expect(const json_t *canary, json_t *first, json_t *second, json_t **ret_expected,
                  struct error *error)
{
    json_auto_t *pointers = pointers_of(canary), *values = json_object();
    bool exact = true;
    int r = check_numbers(canary, first, error);

    if (r == 0)
        r = check_numbers(canary, second, error);
    if (r < 0)
        return r;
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
        return report_no_value(pointers, second, error);
    if (json_dumpb(values, NULL, 0, JSON_COMPACT) > EXPECTED_MAXIMUM)
        return error_set(error, "canary-failed", 0,
                         "The values in the answer to the canary have more than %d KiB",
                         EXPECTED_MAXIMUM >> 10);
    *ret_expected = json_build("{sb sO}", "exact", (int)exact, "values", values);
    return 0;
}

unsigned canary_rank_count(const json_t *ranks)
{
    return ranks ? (unsigned)json_integer_value(json_object_get(ranks, "count")) : 1;
}

json_t *canary_request_new(const json_t *canary, const json_t *ranks, unsigned rank)
{
    const char *header = json_member_text(ranks, "header");
    const char *member = json_member_text(ranks, "member");
    json_t *request = json_deep_copy(json_object_get(canary, "request"));
    json_t *http = json_object_get(request, "http");

    if (*header && !json_object_get(http, "headers"))
        (void)json_object_set_new(http, "headers", json_object());
    if (*header)
        (void)json_object_set_new(json_object_get(http, "headers"), header,
                                  json_sprintf("%u", rank));
    if (*member)
        (void)json_object_set_new(json_object_get(http, "body"), member, json_integer(rank));
    return request;
}

int canary_name_rank(const json_t *ranks, unsigned rank, int result, struct error *error)
{
    return ranks && result < 0 ? error_wrap(error, result, "Data-parallel rank %u", rank) : result;
}
