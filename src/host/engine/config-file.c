/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/config-file.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-tree.h"
#include "host/engine/command-line.h"
#include "host/engine/profile.h"

static char *flag_of_key(const char *key)
{
    char *flag = text_format("--%s", key);

    for (char *at = flag; (at = strchr(at, '_'));)
        *at = '-';
    return flag;
}

/* A map becomes JSON. */
static void append_config_value(json_t *arguments, const json_t *value)
{
    CLEANUP(free_ptr)
    char *text = json_is_string(value) ? text_copy(json_string_value(value))
                                       : json_dumps(value, JSON_ENCODE_ANY);

    (void)json_array_append_new(arguments, json_string(text));
}

static void append_config_entry(json_t *arguments, const char *flag, const json_t *value)
{
    const bool is_list = json_is_array(value);

    if (json_is_false(value) || json_is_null(value) || (is_list && json_array_size(value) == 0))
        return;
    (void)json_array_append_new(arguments, json_string(flag));
    for (size_t i = 0; i < json_array_size(value); i++)
        append_config_value(arguments, json_array_get(value, i));
    if (!is_list && !json_is_true(value))
        append_config_value(arguments, value);
}

int config_file_parse(const char *text, const json_t *given, json_t **ret_arguments,
                      struct error *error)
{
    json_auto_t *documents = NULL;
    json_t *value;
    const char *key;
    int r = yaml_parse_manifest(text, strlen(text), YAML_PROFILE, &documents, error);

    if (r < 0)
        return r;
    if (json_array_size(documents) > 1 ||
        (json_array_size(documents) == 1 && !json_is_object(json_array_get(documents, 0))))
        return error_set(error, "yaml-syntax", EINVAL, "It is not one map of flags");
    *ret_arguments = json_array();
    json_object_foreach(json_array_get(documents, 0), key, value)
    {
        CLEANUP(free_ptr) char *flag = flag_of_key(key);

        if (!arguments_have_flag(given, flag))
            append_config_entry(*ret_arguments, flag, value);
    }
    return 0;
}

/* The engines accept "--config=FILE", but then don't read the file. */
static char *find_config_path(const struct hook_target *target, const json_t *given,
                              const json_t *flags)
{
    for (size_t i = 0; i < json_array_size(given); i++)
        for (size_t k = 0; k < json_array_size(flags); k++)
            if (json_equal(json_array_get(given, i), json_array_get(flags, k)))
                return profile_flag_value(target, given, flags);
    return NULL;
}

int config_file_read(const json_t *profile, const struct hook_target *target,
                     json_t **ret_arguments, struct error *error)
{
    const json_t *flags = json_object_get(profile, "configFlags");
    json_auto_t *commands = flags ? hook_target_commands(target) : NULL;
    json_auto_t *given = command_line_find(commands, json_object_get(profile, "commands"));
    CLEANUP(free_ptr) char *path = find_config_path(target, given, flags), *text = NULL;
    int r;

    if (!path) {
        *ret_arguments = NULL;
        return 0;
    }
    r = hook_target_read_file(target, path, &text, error);
    if (r < 0)
        return r;
    r = config_file_parse(text, given, ret_arguments, error);
    return r < 0 ? error_wrap(error, r, "%s", path) : 0;
}
