/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/client/yaml-scalar.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

enum { REAL_DIGITS = 17 };

/* Whether `text` is the lower-case `word` in a spelling of YAML 1.1: "yes", "Yes" or "YES". */
static bool is_spelling(const char *text, const char *word)
{
    bool upper = text[0] != word[0], all_upper = upper;

    if (strcasecmp(text, word) != 0)
        return false;
    for (size_t i = 1; text[i]; i++)
        all_upper = all_upper && text[i] != word[i];
    return all_upper || strcmp(text + 1, word + 1) == 0;
}

static bool is_any_spelling(const char *text, const char *const *spellings)
{
    for (; *spellings; spellings++) {
        if (is_spelling(text, *spellings))
            return true;
    }
    return false;
}

static char *without_underscores(const char *text)
{
    char *copy = text_copy(text), *to = copy;

    for (const char *from = text; *from; from++) {
        if (*from != '_')
            *to++ = *from;
    }
    *to = 0;
    return copy;
}

/* "12", "0x1F", "0b11", "0o17", "017". */
static bool read_integer(const char *text, json_int_t *ret)
{
    static const char prefixes[] = "xXbBoO";
    static const int bases[] = {16, 16, 2, 2, 8, 8};
    const char *digits = text + (*text == '-' || *text == '+'), *prefix = NULL;
    bool negative = *text == '-';
    uintmax_t value;
    char *end;
    int base = 10;

    if (digits[0] == '0' && digits[1]) {
        prefix = strchr(prefixes, digits[1]);
        base = prefix ? bases[prefix - prefixes] : 8;
        digits += prefix ? 2 : 1;
    }
    if (!strchr("0123456789abcdefABCDEF", *digits) || !*digits)
        return false; /* strtoumax(3) would accept blanks and signs */
    errno = 0;
    value = strtoumax(digits, &end, base);
    if (*end || errno || value > (uintmax_t)INT64_MAX)
        return false;
    *ret = negative ? -(json_int_t)value : (json_int_t)value;
    return true;
}

/* "1.5", ".5", "1.", "6.02e+23"; no other form that strtod(3) knows. */
static bool read_real(const char *text, double *ret)
{
    const char *at = text + (*text == '-' || *text == '+');
    size_t whole = strspn(at, "0123456789"), fraction = 0;
    char *end;

    at += whole;
    if (*at == '.') {
        fraction = strspn(at + 1, "0123456789");
        at += 1 + fraction;
    }
    if (whole + fraction == 0)
        return false;
    if (*at == 'e' || *at == 'E') {
        at += 1 + (at[1] == '-' || at[1] == '+');
        if (!strspn(at, "0123456789"))
            return false;
        at += strspn(at, "0123456789");
    }
    if (*at)
        return false;
    errno = 0;
    *ret = strtod(text, &end);
    return errno == 0;
}

static json_t *yaml_number(const char *text)
{
    CLEANUP(free_ptr) char *plain = NULL;
    json_int_t integer;
    double real;

    if (!strchr("0123456789+-.", text[0]))
        return NULL;
    plain = without_underscores(text);
    if (read_integer(plain, &integer))
        return json_integer(integer);
    return read_real(plain, &real) ? json_real(real) : NULL;
}

json_t *yaml_scalar(const char *text)
{
    static const char *const yes[] = {"true", "yes", "on", "y", NULL};
    static const char *const no[] = {"false", "no", "off", "n", NULL};
    static const char *const nothing[] = {"null", NULL};
    json_t *number;

    if (!*text || text_equal(text, "~") || is_any_spelling(text, nothing))
        return json_null();
    if (is_any_spelling(text, yes))
        return json_true();
    if (is_any_spelling(text, no))
        return json_false();
    number = yaml_number(text);
    return number ? number : json_string(text);
}

bool yaml_scalar_is_text(const char *text)
{
    json_t *value = yaml_scalar(text);
    bool is_text = json_is_string(value);

    json_decref(value);
    /* Some parsers take texts of these characters for dates or times. */
    return is_text && !text_equal(text, "=") && !text_equal(text, "<<") &&
           text[strspn(text, "0123456789+-.:_ TtZz")];
}

char *yaml_real(double value)
{
    char text[64] = "0";

    for (int digits = 1; digits <= REAL_DIGITS; digits++) {
        (void)snprintf(text, sizeof text, "%.*g", digits, value);
        if (strtod(text, NULL) == value)
            break;
    }
    /* Without a point or an exponent, the number would be read back as an integer. */
    return text_format("%s%s", text, strpbrk(text, ".e") ? "" : ".0");
}
