/* SPDX-License-Identifier: Apache-2.0 */
#include "base/yaml/yaml-scalar.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/basic/cleanup.h"
#include "base/basic/text-decode.h"
#include "base/basic/text.h"
#include "base/http/base64.h"

#define TAG_PREFIX "tag:yaml.org,2002:"

enum { REAL_DIGITS = 17, FLOAT_DIGITS = 9 };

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

/* "12", "0x1F", "0b11", "0o17", "017". Returns a real number from 2^63 to 2^64, and NULL above. */
static json_t *read_integer(const char *text)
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
    if (text_starts_with(text, "0b") && (*digits == '-' || *digits == '+'))
        negative = *digits++ == '-'; /* as in kubectl */
    /* strtoumax(3) would accept blanks, signs and a second prefix. */
    if (!*digits || digits[strspn(digits, base == 16 ? "0123456789abcdefABCDEF" : "0123456789")])
        return NULL;
    errno = 0;
    value = strtoumax(digits, &end, base);
    if (*end || errno)
        return NULL;
    if (value <= (uintmax_t)INT64_MAX)
        return json_integer(negative ? -(json_int_t)value : (json_int_t)value);
    if (negative && value - 1 == (uintmax_t)INT64_MAX)
        return json_integer(INT64_MIN);
    return *text == '-' || *text == '+' ? NULL : json_real((double)value);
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
    *ret = strtod(text, &end);
    return isfinite(*ret);
}

/* In a number that begins with its point, an underscore must be between two digits. */
static bool has_valid_underscores(const char *text)
{
    for (const char *at = text; text[0] == '.' && (at = strchr(at, '_')); at++) {
        if (at[-1] < '0' || at[-1] > '9' || at[1] < '0' || at[1] > '9')
            return false;
    }
    return true;
}

static json_t *yaml_number(const char *text)
{
    CLEANUP(free_ptr) char *plain = NULL;
    json_t *integer;
    double real;

    if (!strchr("0123456789+-.", text[0]) || !has_valid_underscores(text))
        return NULL;
    plain = without_underscores(text);
    integer = read_integer(plain);
    if (integer)
        return integer;
    return read_real(plain, &real) ? json_real(real) : NULL;
}

static bool is_null_text(const char *text)
{
    return !*text || text_equal(text, "~") || is_spelling(text, "null");
}

bool yaml_is_true(const char *text)
{
    static const char *const yes[] = {"true", "yes", "on", "y", NULL};

    return text && is_any_spelling(text, yes);
}

static json_t *typed_scalar(const char *text)
{
    static const char *const no[] = {"false", "no", "off", "n", NULL};
    json_t *number;

    if (is_null_text(text))
        return json_null();
    if (yaml_is_true(text))
        return json_true();
    if (is_any_spelling(text, no))
        return json_false();
    number = yaml_number(text);
    return number ? number : json_string(text);
}

/* How kubectl writes infinity and NaN, or NULL for other texts. JSON has no such values, so they
 * are read as strings. */
static const char *special_real(const char *text)
{
    const char *point = text + (*text == '-' || *text == '+');

    if (*point == '.' && is_spelling(point + 1, "inf"))
        return *text == '-' ? "-.inf" : ".inf";
    if (text_equal(text, ".nan") || text_equal(text, ".NaN") || text_equal(text, ".NAN"))
        return ".nan";
    return NULL;
}

bool yaml_real_is_whole(const json_t *value, json_int_t *ret)
{
    const double exact = 0x1p53, real = json_real_value(value);

    if (!json_is_real(value) || real < -exact || real > exact || (double)(json_int_t)real != real)
        return false;
    *ret = (json_int_t)real;
    return true;
}

static json_t *value_in_dialect(json_t *value, const char *text, enum yaml_dialect dialect)
{
    json_int_t whole;

    if (dialect == YAML_SETTINGS && !json_is_null(value))
        return json_string(text);
    if (dialect == YAML_LIKE_KUBECTL && yaml_real_is_whole(value, &whole))
        return json_integer(whole);
    return json_incref(value);
}

json_t *yaml_plain_scalar(const char *text, enum yaml_dialect dialect)
{
    json_auto_t *value = typed_scalar(text);

    if (dialect == YAML_LIKE_KUSTOMIZE && json_is_boolean(value) &&
        strcasecmp(text, json_is_true(value) ? "true" : "false") != 0)
        return json_string(text);
    return value_in_dialect(value, text, dialect);
}

/* The result is a string, so U+FFFD replaces each byte that is not UTF-8. */
static json_t *binary_scalar(const char *text)
{
    size_t length = 0;
    CLEANUP(free_ptr) char *data = base64_decode(text, &length);
    CLEANUP(free_ptr) char *valid = allocate(length * strlen(UTF8_REPLACEMENT) + 1);
    char *end = valid;

    if (!data)
        return NULL;
    for (size_t i = 0; i < length;) {
        size_t size = data[i] ? utf8_length(data + i, length - i) : 1;

        end = size > 0 ? mempcpy(end, data + i, size) : stpcpy(end, UTF8_REPLACEMENT);
        i += size > 0 ? size : 1;
    }
    return json_stringn(valid, (size_t)(end - valid));
}

json_t *yaml_tagged_scalar(const char *text, size_t length, const char *tag,
                           enum yaml_dialect dialect)
{
    const char *type = tag && text_starts_with(tag, TAG_PREFIX) ? tag + strlen(TAG_PREFIX) : "";
    json_auto_t *value = NULL;
    bool fits;

    if (text_equal(type, "binary"))
        return binary_scalar(text);
    if (*type)
        value = typed_scalar(text);
    if (text_equal(type, "null"))
        fits = json_is_null(value);
    else if (text_equal(type, "bool"))
        fits = json_is_boolean(value);
    else if (text_equal(type, "int"))
        fits = json_is_integer(value) ||
               (json_real_value(value) >= 0x1p63 && json_real_value(value) <= 0x1p64);
    else if (text_equal(type, "float"))
        fits = json_is_number(value);
    else
        return json_stringn(text, length);
    if (!fits || strlen(text) < length)
        return NULL;
    if (text_equal(type, "float") && json_is_integer(value)) {
        json_auto_t *real = json_real(json_number_value(value));

        return value_in_dialect(real, text, dialect);
    }
    return value_in_dialect(value, text, dialect);
}

/* The shortest form with single precision; it has an exponent below 1e-4 and from 1e6. */
static char *real_key(double real)
{
    const float value = (float)real;
    char text[32];
    int decimals = 0;
    long exponent;

    if (isinf(value))
        return text_copy(value < 0 ? "-.inf" : ".inf");
    for (;; decimals++) {
        (void)snprintf(text, sizeof text, "%.*e", decimals, (double)value);
        if (decimals == FLOAT_DIGITS || strtof(text, NULL) == value)
            break;
    }
    exponent = strtol(strchr(text, 'e') + 1, NULL, 10);
    if (exponent < -4 || exponent >= 6)
        return text_copy(text);
    return text_format("%.*f", decimals > exponent ? decimals - (int)exponent : 0, (double)value);
}

char *yaml_key(const json_t *value)
{
    if (json_is_boolean(value))
        return text_copy(json_is_true(value) ? "true" : "false");
    if (json_is_integer(value))
        return text_format("%" JSON_INTEGER_FORMAT, json_integer_value(value));
    if (json_is_real(value))
        return real_key(json_real_value(value));
    return text_copy_or_null(json_string_value(value));
}

char *yaml_plain_key(const char *text)
{
    json_auto_t *value = typed_scalar(text);

    return special_real(text) ? text_copy(special_real(text)) : yaml_key(value);
}

bool yaml_scalar_is_text(const char *text)
{
    json_t *value = typed_scalar(text);
    bool is_text = json_is_string(value) && !special_real(text);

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
