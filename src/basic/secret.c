/* SPDX-License-Identifier: Apache-2.0 */
#include "basic/secret.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#define HIDDEN "***"
#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_."

/* The last part of the name decides: "--hf-token" has a secret value, "--tokenizer" and
 * "--max-tokens" do not. */
static bool is_secret_name(const char *name, size_t length)
{
    static const char *const endings[] = {"password", "passwd", "passphrase",    "secret",
                                          "token",    "apikey", "authorization", "credentials"};
    size_t start = length;

    while (start > 0 && !strchr("-_. ", name[start - 1]))
        start--;
    /* "key" has to be the whole part: as an ending, it would also match "hotkey". */
    if (length - start == 3 && strncasecmp(name + start, "key", 3) == 0)
        return true;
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

/* Finds the password in "scheme://user:password@host"; NULL: the URL has none. */
static const char *find_password(const char *argument, const char **ret_end)
{
    const char *user = strstr(argument, "://");
    const char *password, *end;

    if (!user)
        return NULL;
    user += strlen("://");
    end = memrchr(user, '@', strcspn(user, "/?# "));
    password = end ? memchr(user, ':', (size_t)(end - user)) : NULL;
    *ret_end = end;
    return password ? password + 1 : NULL;
}

int secret_hide(struct buffer *text, const char *before, const char *argument)
{
    size_t name = strspn(argument, NAME_CHARACTERS);
    const char *end = NULL, *password;

    /* If another option follows, the first one was a switch, such as --no-password. */
    if (is_option(before) && is_secret_name(before, strlen(before)) && argument[0] != '-')
        return buffer_printf(text, HIDDEN);
    if ((argument[name] == '=' || argument[name] == ':') && is_secret_name(argument, name))
        return buffer_printf(text, "%.*s" HIDDEN, (int)name + 1, argument);
    password = find_password(argument, &end);
    if (password)
        return buffer_printf(text, "%.*s" HIDDEN "%s", (int)(password - argument), argument, end);
    return buffer_append(text, argument, strlen(argument));
}
