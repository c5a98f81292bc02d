/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/key.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/json-shape.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"
#include "host/action/file-read.h"

#define BLANKS " \t\r\n"

enum {
    /* A shorter key, such as "test", also occurs by chance in answers that have to stay usable. */
    DISTINCT_KEY_LENGTH = 8,
    ANSWER_DEPTH_MAXIMUM = 64,
    ANSWER_VALUES_MAXIMUM = HOOK_ANSWER_MAXIMUM,
};

/* Takes the first line that is neither empty nor a comment. */
static int read_key_file(const struct hook_attempt *attempt, const char *path, char **ret_key,
                         struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    int r = hook_file_read(attempt, path, "the file with its key", &text, error);
    char *rest = text, *line;

    while (r == 0 && (line = parse_line(&rest))) {
        line += strspn(line, BLANKS);
        if (*line && *line != '#') {
            *ret_key = text_copy(line);
            break;
        }
    }
    return r;
}

/* `flags` selects between the two kinds of settings. */
static int find_key_in_settings(const struct hook_attempt *attempt, bool flags, char **ret_key,
                                struct error *error)
{
    const struct hook_target *target = attempt->target;
    const json_t *values = json_object_get(target->api_key, flags ? "flags" : "variables");
    const json_t *files = json_object_get(target->api_key, flags ? "fileFlags" : "fileVariables");
    CLEANUP(free_ptr) char *path = NULL;

    *ret_key = hook_target_setting(target, flags ? values : NULL, flags ? NULL : values);
    if (!*ret_key)
        path = hook_target_setting(target, flags ? files : NULL, flags ? NULL : files);
    return path ? read_key_file(attempt, path, ret_key, error) : 0;
}

static int find_key_in_files(const struct hook_attempt *attempt, char **ret_key,
                             struct error *error)
{
    const json_t *files = json_object_get(attempt->target->api_key, "files");

    for (size_t i = 0; !*ret_key && i < json_array_size(files); i++) {
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        int r =
            read_key_file(attempt, json_string_value(json_array_get(files, i)), ret_key, &failure);

        if (r < 0 && r != -ENOENT) {
            error_move(error, &failure);
            return r;
        }
    }
    return 0;
}

/* Returns the first item of a list, without the blanks around it. */
static char *trim_key(const char *text, const char *separator)
{
    const char *start = text + strspn(text, BLANKS);
    const char *end = *separator ? strstr(start, separator) : NULL;
    size_t length = end ? (size_t)(end - start) : strlen(start);

    while (length > 0 && strchr(BLANKS, start[length - 1]))
        length--;
    return length > 0 ? text_format("%.*s", (int)length, start) : NULL;
}

int hook_key_find(const struct hook_attempt *attempt, char **ret_key, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL, *key = NULL;
    int r = find_key_in_settings(attempt, true, &text, error);

    if (r == 0 && !text)
        r = find_key_in_settings(attempt, false, &text, error);
    if (r == 0)
        r = find_key_in_files(attempt, &text, error);
    if (r < 0)
        return r;
    key = text ? trim_key(text, json_member_text(attempt->target->api_key, "separator")) : NULL;
    if (key && strpbrk(key, "\r\n"))
        return error_set(error, "hook-denied", EINVAL, "Its key has more than one line");
    *ret_key = STEAL_PTR(key);
    return 0;
}

static bool continues_name(char character)
{
    return isalnum((unsigned char)character) || character == '-' || character == '_';
}

/* Returns a copy without the key, or NULL if the text does not have it. */
static char *copy_without_key(const char *text, const char *key)
{
    size_t length = strlen(key), used = 0;
    const char *copied = text;
    char *copy = NULL;

    for (const char *found = strstr(text, key); found; found = strstr(found + length, key)) {
        if (length < DISTINCT_KEY_LENGTH &&
            ((found > text && continues_name(found[-1])) || continues_name(found[length])))
            continue;
        if (!copy)
            copy = allocate(3 * strlen(text) + 1);
        memcpy(copy + used, copied, (size_t)(found - copied));
        used += (size_t)(found - copied);
        memset(copy + used, '*', 3);
        used += 3;
        copied = found + length;
    }
    if (copy)
        memcpy(copy + used, copied, strlen(copied) + 1);
    return copy;
}

/* Returns whether a string had the key. */
static bool hide_in_strings(json_t *value, const char *key)
{
    CLEANUP(free_ptr)
    char *copy = json_is_string(value) ? copy_without_key(json_string_value(value), key) : NULL;
    bool found = copy != NULL;
    const char *name;
    json_t *inner;
    size_t i;

    if (copy)
        (void)json_string_set_nocheck(value, copy);
    json_array_foreach(value, i, inner) found |= hide_in_strings(inner, key);
    json_object_foreach(value, name, inner) found |= hide_in_strings(inner, key);
    return found;
}

static void replace_text(char **text, char *replacement)
{
    if (replacement) {
        free(*text);
        *text = replacement;
    }
}

void hook_key_hide(const char *key, char **text)
{
    json_auto_t *value = NULL;

    if (!key || !*text)
        return;
    /* In JSON, the key may have escapes. */
    if (json_shape(*text, strlen(*text), ANSWER_DEPTH_MAXIMUM, ANSWER_VALUES_MAXIMUM) ==
        JSON_SHAPE_SOUND)
        value = json_loads(*text, 0, NULL);
    if (value && hide_in_strings(value, key)) {
        char *dumped = json_dumps(value, JSON_COMPACT);

        replace_text(text, dumped ? dumped : text_copy("***"));
    }
    if (!value || strlen(key) >= DISTINCT_KEY_LENGTH)
        replace_text(text, copy_without_key(*text, key));
}
