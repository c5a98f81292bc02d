/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/secret.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#define HIDDEN "***"
#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_."

/* The last part of the name decides: "--hf-token" has a secret value, "--tokenizer" and
 * "--max-tokens" do not. */
static bool is_secret_name(const char *name, size_t length)
{
    static const char *const endings[] = {"password",  "passwd",    "passphrase",    "secret",
                                          "token",     "apikey",    "authorization", "credentials",
                                          "secretkey", "accesskey", "requirepass",   "masterauth",
                                          "cookie"};
    /* These have to be the whole part: as endings, they would also match "hotkey" and "bypass". */
    static const char *const parts[] = {"key", "pass", "pwd"};
    size_t start = length;

    if (length == strlen("PWD") && text_starts_with(name, "PWD")) /* the current directory */
        return false;
    if (length >= strlen("api-keys") && strncasecmp(name + length - 8, "api-keys", 8) == 0)
        return true;
    while (start > 0 && !strchr("-_. ", name[start - 1]))
        start--;
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (length - start == strlen(parts[i]) &&
            strncasecmp(name + start, parts[i], length - start) == 0)
            return true;
    }
    for (size_t i = 0; i < sizeof endings / sizeof endings[0]; i++) {
        size_t size = strlen(endings[i]);

        if (size <= length - start && strncasecmp(name + length - size, endings[i], size) == 0)
            return true;
    }
    return false;
}

static bool is_option(const char *argument)
{
    return argument && argument[0] == '-' && argument[1] != '\0' && !strpbrk(argument, "= ");
}

/* A part of an argument. An absent part has the `length` 0. */
struct secret_span {
    const char *start;
    size_t length;
};

/* Finds the secret in "://user:password@host", or in "://token@host" for HTTP. `rest` follows the
 * scheme. */
static struct secret_span find_url_secret(const char *scheme, const char *rest)
{
    const char *user = rest + strlen("://");
    const char *end = memrchr(user, '@', strcspn(user, "/?# "));
    const char *colon = end ? memchr(user, ':', (size_t)(end - user)) : NULL;
    const char *start = colon ? colon + 1 : user;
    bool secret = colon || (end && text_starts_with(scheme, "http"));

    return (struct secret_span){start, secret ? (size_t)(end - start) : 0};
}

static size_t measure_quoted(const char *text, char quote)
{
    size_t length = 0;

    while (text[length] && text[length] != quote)
        length += text[length] == '\\' && text[length + 1] ? 2 : 1;
    return length;
}

/* Finds the value of a name inside an argument, such as a script, a query or JSON. `rest` follows
 * the name. */
static struct secret_span find_inner_value(const char *name, const char *rest)
{
    const char *value = rest + strspn(rest, "\"'\\");
    bool header = *rest == ':' && (memchr(name, '-', (size_t)(rest - name)) ||
                                   strncasecmp(name, "authorization", 13) == 0 ||
                                   strncasecmp(name, "cookie", 6) == 0);

    if (text_starts_with(value, " = ") || (value != rest && text_starts_with(value, " : ")))
        value++;
    if (*value == '=' || (*value == ':' && (value != rest || header)))
        value += 1 + strspn(value + 1, " ");
    else if (*name == '-' && *rest == ' ' && rest[strspn(rest, " ")] != '-')
        value += strspn(value, " ");
    else
        return (struct secret_span){0};
    if (text_starts_with(value, "\\\"")) /* JSON within a quoted text */
        return (struct secret_span){value + 2, strcspn(value + 2, "\\")};
    if (*value == '"' || *value == '\'')
        return (struct secret_span){value + 1, measure_quoted(value + 1, *value)};
    return (struct secret_span){value, strcspn(value, header ? "\"'\n" : " \t\n;&\"'")};
}

const char *secret_next_before(const char *before, const char *argument)
{
    bool has_list = text_equal(before, "--api-key") || text_equal(before, "--api-keys");

    return has_list && argument && argument[0] != '-' ? before : argument;
}

int secret_hide(struct buffer *text, const char *before, const char *argument)
{
    size_t first = strspn(argument, NAME_CHARACTERS);
    const char *shown = argument;
    int r = 0;

    /* If another option follows, the first one was a switch, such as --no-password. */
    if (is_option(before) && is_secret_name(before, strlen(before)) && argument[0] != '-')
        return buffer_printf(text, HIDDEN);
    /* As curl(1) takes a password. Other programs take USER:GROUP, which is hidden, too. */
    if ((text_equal(before, "-u") || text_equal(before, "--user")) && argument[first] == ':')
        return buffer_printf(text, "%.*s" HIDDEN, (int)first + 1, argument);
    if ((argument[first] == '=' || argument[first] == ':') && is_secret_name(argument, first))
        return buffer_printf(text, "%.*s" HIDDEN, (int)first + 1, argument);
    for (const char *name = argument; r == 0 && *name;) {
        const char *rest = name + strspn(name, NAME_CHARACTERS);
        struct secret_span secret = {0};

        if (text_starts_with(rest, "://"))
            secret = find_url_secret(name, rest);
        else if (is_secret_name(name, (size_t)(rest - name)))
            secret = find_inner_value(name, rest);
        if (secret.length > 0) {
            r = buffer_printf(text, "%.*s" HIDDEN, (int)(secret.start - shown), shown);
            rest = shown = secret.start + secret.length;
        }
        name = rest + strcspn(rest, NAME_CHARACTERS);
    }
    return r < 0 ? r : buffer_append(text, shown, strlen(shown));
}
