/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/client/settings-file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-scalar.h"
#include "base/yaml/yaml-tree.h"

enum {
    FILE_MAXIMUM = 1 << 20,
    LIST_MAXIMUM = 1000,
    COUNT_MAXIMUM = 10000,
    SECONDS_MAXIMUM = 7 * 86400,
    DAYS_MAXIMUM = 36500
};

int setting_refuse(const struct setting_table *table, const char *path, const char *what,
                   struct error *error)
{
    (void)error_set(error, table->code, 0, "%s: %s", path, what);
    return -EINVAL;
}

static char *join_choices(const char *const *choices)
{
    struct buffer joined = BUFFER_INIT(4096);

    for (size_t i = 0; choices[i]; i++)
        (void)buffer_printf(&joined, "%s%s", i ? " or " : "", choices[i]);
    return joined.data; /* the caller frees it; the buffer owns nothing else */
}

/* Describes the valid values of a key. The caller frees the text. */
static char *describe_form(const struct setting_key *key)
{
    switch (key->form) {
    case SETTING_FLAG:
        return text_copy("true or false");
    case SETTING_SECONDS:
        return text_format("a number of seconds, at most %d", SECONDS_MAXIMUM);
    case SETTING_AGE:
        return text_format("a time such as 90s, 30m, 24h or 7d, from 1s to %dd", DAYS_MAXIMUM);
    case SETTING_COUNT:
        return text_format("a number from 1 to %d", COUNT_MAXIMUM);
    case SETTING_PERCENT:
        return text_copy("a number from 0 to 100");
    case SETTING_BYTES:
        return text_copy("a number of bytes");
    case SETTING_PATH:
        return text_copy("an absolute path");
    case SETTING_LIST:
        return text_format("a list of texts, at most %d", LIST_MAXIMUM);
    case SETTING_WORD:
    case SETTING_ENUM:
        return join_choices(key->choices);
    case SETTING_TEXT:
    case SETTING_OTHER:
        break;
    }
    return text_copy("a text");
}

static int refuse_value(const struct setting_table *table, const struct setting_key *key,
                        const json_t *value, struct error *error)
{
    CLEANUP(free_ptr) char *wanted = describe_form(key);
    const char *text = json_string_value(value);
    CLEANUP(free_ptr)
    char *what = text ? text_format("it is '%.100s' but must be %s", text, wanted)
                      : text_format("it must be %s", wanted);

    return setting_refuse(table, key->path, what, error);
}

static const struct setting_key *find_key(const struct setting_table *table, const char *path)
{
    if (table->canonical)
        path = table->canonical(path);
    for (size_t i = 0; i < table->count; i++) {
        if (text_equal(table->keys[i].path, path))
            return &table->keys[i];
    }
    return NULL;
}

/* Whether the table has keys below this path. */
static bool is_section(const struct setting_table *table, const char *path)
{
    CLEANUP(free_ptr) char *prefix = text_format("%s.", path);

    for (size_t i = 0; i < table->count; i++) {
        if (text_starts_with(table->keys[i].path, prefix))
            return true;
    }
    return false;
}

int setting_parse_flag(const char *text, bool *ret_flag)
{
    static const char *const values[] = {"false", "true", "no", "yes", "off", "on", "n", "y"};

    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        if (strcasecmp(text, values[i]) == 0) {
            *ret_flag = i % 2 == 1;
            return 0;
        }
    }
    return -EINVAL;
}

/* Digits alone are always decimal. Other numbers are those of kubectl: 1_000, 0x10, and 1e+09,
 * which is how Helm writes large ones. */
static int parse_whole_number(const char *text, uint64_t *ret)
{
    json_auto_t *value = NULL;

    if (!text[strspn(text, "0123456789")])
        return text_to_uint64(text, ret);
    value = yaml_plain_scalar(text, YAML_LIKE_KUBECTL);
    if (!json_is_integer(value) || json_integer_value(value) < 0)
        return -EINVAL;
    *ret = (uint64_t)json_integer_value(value);
    return 0;
}

static int parse_setting_number(const char *text, uint64_t least, uint64_t most, unsigned *ret)
{
    uint64_t number;

    if (parse_whole_number(text, &number) < 0 || number < least || number > most)
        return -EINVAL;
    *ret = (unsigned)number;
    return 0;
}

static int parse_setting_age(const char *text, unsigned *ret_seconds)
{
    static const char units[] = "smhd";
    static const unsigned seconds[] = {1, 60, 3600, 86400};
    size_t digits = strspn(text, "0123456789");
    const char *unit = strlen(text) == digits + 1 ? strchr(units, text[digits]) : NULL;
    CLEANUP(free_ptr) char *number = text_format("%.*s", (int)digits, text);
    unsigned count;

    if (!unit ||
        parse_setting_number(number, 1, DAYS_MAXIMUM * 86400u / seconds[unit - units], &count) < 0)
        return -EINVAL;
    *ret_seconds = count * seconds[unit - units];
    return 0;
}

static int set_choice_setting(const char *text, const struct setting_key *key, void *ret)
{
    for (size_t i = 0; key->choices[i]; i++) {
        if (!text_equal(key->choices[i], text))
            continue;
        if (key->form == SETTING_ENUM)
            *(unsigned *)ret = (unsigned)i;
        else if (key->at) /* a key with only one choice has no member */
            *(bool *)ret = i > 0;
        return 0;
    }
    return -EINVAL;
}

static int set_text_setting(const char *text, char **text_at)
{
    free(*text_at);
    *text_at = *text ? text_copy(text) : NULL;
    return 0;
}

static int set_scalar_setting(void *settings, const struct setting_key *key, const char *text)
{
    void *at = (char *)settings + key->at;

    switch (key->form) {
    case SETTING_FLAG:
        return setting_parse_flag(text, at);
    case SETTING_SECONDS:
        return parse_setting_number(text, 0, SECONDS_MAXIMUM, at);
    case SETTING_AGE:
        return parse_setting_age(text, at);
    case SETTING_COUNT:
        return parse_setting_number(text, 1, COUNT_MAXIMUM, at);
    case SETTING_PERCENT:
        return parse_setting_number(text, 0, 100, at);
    case SETTING_BYTES:
        return parse_whole_number(text, at);
    case SETTING_PATH:
        return text[0] == '/' || text_starts_with(text, "unix:///") ? set_text_setting(text, at)
                                                                    : -EINVAL;
    case SETTING_TEXT:
        return set_text_setting(text, at);
    case SETTING_WORD:
    case SETTING_ENUM:
        return set_choice_setting(text, key, at);
    case SETTING_LIST:
        return -EINVAL;
    case SETTING_OTHER:
        return 0;
    }
    return -EINVAL;
}

void setting_list_free(char **list)
{
    for (size_t i = 0; list && list[i]; i++)
        free(list[i]);
    free(list);
}

static int set_list_setting(char ***list, const json_t *value)
{
    size_t count = json_array_size(value);
    char **items;

    if ((value && !json_is_array(value) && !json_is_null(value)) || count > LIST_MAXIMUM)
        return -EINVAL;
    items = allocate((count + 1) * sizeof *items);
    for (size_t i = 0; i < count; i++) {
        const char *text = json_string_value(json_array_get(value, i));

        if (!text) {
            setting_list_free(items);
            return -EINVAL;
        }
        items[i] = text_copy(text);
    }
    setting_list_free(*list);
    *list = items;
    return 0;
}

static int set_setting(const struct setting_table *table, void *settings,
                       const struct setting_key *key, const json_t *value, struct error *error)
{
    int r = -EINVAL;

    if (key->form == SETTING_LIST)
        r = set_list_setting((char ***)((char *)settings + key->at), value);
    else if (json_is_string(value))
        r = set_scalar_setting(settings, key, json_string_value(value));
    else if (json_is_null(value) || key->form == SETTING_OTHER)
        r = 0;
    return r < 0 ? refuse_value(table, key, value, error) : 0;
}

/* `seen` collects the paths of the keys, because a name with dots can repeat one of a section. */
static int read_section(const struct setting_table *table, void *settings, const char *prefix,
                        const json_t *section, json_t *seen, struct error *error)
{
    const char *name;
    json_t *value;

    json_object_foreach((json_t *)section, name, value)
    {
        CLEANUP(free_ptr)
        char *path = *prefix ? text_format("%s.%s", prefix, name) : text_copy(name);
        const struct setting_key *key = find_key(table, path);
        int r;

        if (key && json_object_get(seen, path))
            r = setting_refuse(table, path, "the key stands twice; remove one", error);
        else if (key)
            r = set_setting(table, settings, key, value, error);
        else if (is_section(table, path) && (json_is_object(value) || json_is_null(value)))
            r = json_is_null(value) ? 0 : read_section(table, settings, path, value, seen, error);
        else
            r = setting_refuse(table, path,
                               is_section(table, path) ? "it is a section and can't have a value"
                                                       : "there is no such key",
                               error);
        if (r < 0)
            return r;
        (void)json_object_set(seen, path, json_true());
    }
    return 0;
}

int settings_file_read(const char *path, const struct setting_table *table, void *settings,
                       json_t **ret_tree, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    json_auto_t *documents = NULL, *seen = json_object();
    json_t *tree;
    size_t length;
    int r = file_read(AT_FDCWD, path, FILE_MAXIMUM, &text, &length);

    if (r == -EFBIG)
        return error_set(error, table->code, EFBIG, "'%s' is larger than %d MiB", path,
                         FILE_MAXIMUM >> 20);
    if (r < 0)
        return error_set(error, table->code, r, "Could not read '%s'", path);
    r = yaml_parse_strict(text, length, YAML_SETTINGS, &documents, error);
    tree = json_array_get(documents, 0); /* an empty file changes nothing */
    if (r == 0 && json_array_size(documents) > 1)
        r = error_set(error, "yaml-syntax", EINVAL, "there is a second document with settings");
    if (r == 0 && tree && !json_is_object(tree))
        r = error_set(error, table->code, EINVAL, "it contains no keys");
    if (r == 0 && json_is_object(tree))
        r = read_section(table, settings, "", tree, seen, error);
    if (r == 0 && ret_tree)
        *ret_tree = json_incref(tree);
    return error_wrap(error, r, "'%s'", path);
}
