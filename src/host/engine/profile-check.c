/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/profile-check.h"

#include <ctype.h>
#include <stdint.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/engine/profile.h"

#define LIST_MAXIMUM 64
#define NAME_MAXIMUM 63

/* `path` names the value in messages, such as "pause[0].wake". */
typedef int value_check(const json_t *value, const char *path, struct error *error);

struct member_rule {
    const char *name;
    value_check *check;
    bool is_list; /* `check` is for its elements */
    bool required;
};

static int value_expect(bool fits, const char *path, const char *expected, struct error *error)
{
    return fits ? 0 : error_set(error, "profile-invalid", EINVAL, "%s must be %s", path, expected);
}

static int list_check(const json_t *list, value_check *check, const char *path, struct error *error)
{
    int r = value_expect(json_is_array(list), path,
                         "a list: put it in brackets, or begin each element with \"- \"", error);

    if (r >= 0)
        r = value_expect(json_array_size(list) <= LIST_MAXIMUM, path,
                         "a list of at most 64 elements", error);
    for (size_t i = 0; r >= 0 && i < json_array_size(list); i++) {
        CLEANUP(free_ptr) char *inner = text_format("%s[%zu]", path, i);

        r = check(json_array_get(list, i), inner, error);
    }
    return r;
}

static int unknown_members_refuse(const json_t *object, const struct member_rule *rules,
                                  const char *path, struct error *error)
{
    const json_t *value;
    const char *key;

    json_object_foreach((json_t *)object, key, value)
    {
        CLEANUP(buffer_done) struct buffer known = BUFFER_INIT(1024);
        const struct member_rule *rule = rules;

        for (; rule->name && !text_equal(rule->name, key); rule++)
            (void)buffer_printf(&known, "%s%s", rule == rules ? "" : ", ", rule->name);
        if (!rule->name)
            return error_set(error, "profile-invalid", EINVAL,
                             "%s has the unknown member \"%s\"; it may have %s", path, key,
                             known.data ? known.data : "others");
    }
    return 0;
}

/* `rules` ends with an empty one. */
static int members_check(const json_t *object, const struct member_rule *rules, const char *path,
                         struct error *error)
{
    int r = value_expect(json_is_object(object), path, "an object", error);

    if (r >= 0)
        r = unknown_members_refuse(object, rules, path, error);
    for (const struct member_rule *rule = rules; r >= 0 && rule->name; rule++) {
        CLEANUP(free_ptr) char *inner = text_format("%s.%s", path, rule->name);
        const json_t *value = json_object_get(object, rule->name);

        if (!value)
            r = value_expect(!rule->required, inner, "given", error);
        else if (rule->is_list)
            r = list_check(value, rule->check, inner, error);
        else
            r = rule->check(value, inner, error);
    }
    return r;
}

static int string_check(const json_t *value, const char *path, struct error *error)
{
    return value_expect(json_string_length(value) > 0, path, "a string that is not empty", error);
}

static bool is_made_of(const char *text, const char *punctuation)
{
    for (const char *c = text; *c; c++)
        if (!isalnum((unsigned char)*c) && !strchr(punctuation, *c))
            return false;
    return *text;
}

static int short_name_check(const json_t *value, const char *path, struct error *error)
{
    return value_expect(json_is_string(value) && json_string_length(value) <= NAME_MAXIMUM &&
                            is_made_of(json_string_value(value), "._-"),
                        path, "a name of 1 to 63 letters, digits, '.', '_' and '-'", error);
}

static int pattern_check(const json_t *value, const char *path, struct error *error)
{
    const char *pattern = json_string_value(value);

    return value_expect(pattern && is_made_of(pattern, "._-+ ") && pattern[0] != ' ', path,
                        "a program without its directory, and its first arguments", error);
}

static int port_number_check(const json_t *value, const char *path, struct error *error)
{
    return value_expect(json_integer_value(value) >= 1 && json_integer_value(value) <= UINT16_MAX,
                        path, "a whole number from 1 to 65535", error);
}

static int boolean_check(const json_t *value, const char *path, struct error *error)
{
    return value_expect(json_is_boolean(value), path, "true or false", error);
}

static int tolerance_check(const json_t *value, const char *path, struct error *error)
{
    return value_expect(json_is_number(value) && json_number_value(value) >= 0, path,
                        "a number that is not negative", error);
}

static int pointer_check(const json_t *value, const char *path, struct error *error)
{
    const char *pointer = json_string_value(value);

    return value_expect(pointer && (pointer[0] == '/' || !pointer[0]), path,
                        "a JSON pointer, such as \"/choices/0/text\"", error);
}

static int listed_action_check(const json_t *value, const char *path, struct error *error)
{
    int r = hook_action_check(value, error);

    return r < 0 ? error_wrap(error, r, "%s", path) : 0;
}

static int variables_check(const json_t *variables, const char *path, struct error *error)
{
    bool fits = json_is_object(variables) && json_object_size(variables) <= LIST_MAXIMUM;
    const json_t *value;
    const char *name;

    json_object_foreach((json_t *)variables, name, value) fits =
        fits && is_made_of(name, "_") && json_is_string(value) &&
        !strchr(json_string_value(value), '\n');
    return value_expect(fits, path,
                        "an object of at most 64 variables, each with a string of one line", error);
}

static int port_setting_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "flags", .check = string_check, .is_list = true},
        {.name = "variables", .check = string_check, .is_list = true},
        {.name = "address", .check = boolean_check},
        {.name = "default", .check = port_number_check},
        {0},
    };

    return json_is_object(value) ? members_check(value, rules, path, error)
                                 : port_number_check(value, path, error);
}

static int string_setting_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "flags", .check = string_check, .is_list = true},
        {.name = "variables", .check = string_check, .is_list = true},
        {.name = "firstArgument", .check = boolean_check},
        {.name = "suffix", .check = string_check},
        {0},
    };

    return json_is_object(value) ? members_check(value, rules, path, error)
                                 : string_check(value, path, error);
}

static int key_setting_check(const json_t *value, const char *path, struct error *error)
{
    int r = hook_key_check(value, error);

    return r < 0 ? error_wrap(error, r, "%s", path) : 0;
}

static int pause_method_check(const json_t *method, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "name", .check = short_name_check},
        {.name = "needsFlag", .check = string_check},
        {.name = "needsTraffic", .check = boolean_check},
        {.name = "mirrored", .check = boolean_check},
        {.name = "apiKey", .check = key_setting_check},
        {.name = "prepare", .check = listed_action_check, .is_list = true},
        {.name = "wake", .check = listed_action_check, .is_list = true},
        {.name = "wakeSource", .check = listed_action_check, .is_list = true},
        {0},
    };
    const json_t *wake = json_object_get(method, "wakeSource");
    int r = members_check(method, rules, path, error);

    if (r < 0 || !json_is_true(json_object_get(method, "mirrored")))
        return r;
    return value_expect(json_array_size(wake ? wake : json_object_get(method, "wake")) ==
                            json_array_size(json_object_get(method, "prepare")),
                        path, "woken by as many actions as prepare it, because it is mirrored",
                        error);
}

static int canary_members_check(const json_t *canary, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "request", .check = listed_action_check, .required = true},
        {.name = "equal", .check = pointer_check, .is_list = true},
        {.name = "near", .check = pointer_check, .is_list = true},
        {.name = "tolerance", .check = tolerance_check},
        {0},
    };

    return members_check(canary, rules, path, error);
}

static int canaries_check(const json_t *value, const char *path, struct error *error)
{
    return json_is_array(value) ? list_check(value, canary_members_check, path, error)
                                : canary_members_check(value, path, error);
}

static int ranks_setting_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "flags", .check = string_check, .is_list = true, .required = true},
        {.name = "unlessFlags", .check = string_check, .is_list = true},
        {.name = "header", .check = short_name_check},
        {.name = "member", .check = short_name_check},
        {0},
    };

    return members_check(value, rules, path, error);
}

static int limit_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "flags", .check = string_check, .is_list = true, .required = true},
        {0},
    };
    const json_int_t number = json_integer_value(value);

    return json_is_object(value)
               ? members_check(value, rules, path, error)
               : value_expect(json_is_integer(value) && number >= 0 && number <= INT32_MAX, path,
                              "a whole number that is not negative, or {flags}", error);
}

static int one_machine_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "variables", .check = variables_check, .required = true},
        {.name = "unlessFlags", .check = string_check, .is_list = true},
        {0},
    };

    return members_check(value, rules, path, error);
}

static int gpu_search_rule_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "unlessVariables", .check = string_check, .is_list = true},
        {.name = "except", .check = string_check, .is_list = true},
        {0},
    };

    return members_check(value, rules, path, error);
}

static int unsupported_feature_check(const json_t *value, const char *path, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "flags", .check = string_check, .is_list = true, .required = true},
        {.name = "variables", .check = string_check, .is_list = true},
        {.name = "only", .check = string_check, .is_list = true},
        {.name = "except", .check = string_check, .is_list = true},
        {.name = "above", .check = limit_check},
        {.name = "with", .check = string_check, .is_list = true},
        {.name = "refusal", .check = string_check},
        {.name = "reason", .check = string_check, .required = true},
        {0},
    };

    return members_check(value, rules, path, error);
}

/* The members that a recipe takes from its profile. */
#define SHARED_RULES                                                       \
    {.name = "apiKey", .check = key_setting_check},                        \
        {.name = "ready", .check = listed_action_check, .is_list = true},  \
        {.name = "warmUp", .check = listed_action_check, .is_list = true}, \
        {.name = "pause", .check = pause_method_check, .is_list = true},   \
        {.name = "advice", .check = string_check},                         \
    {                                                                      \
        .name = "canary", .check = canaries_check                          \
    }

int profile_check(const json_t *profile, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "name", .check = short_name_check},
        {.name = "extends", .check = short_name_check},
        {.name = "commands", .check = pattern_check, .is_list = true},
        {.name = "images", .check = string_check, .is_list = true},
        {.name = "onlyAsCommand", .check = boolean_check},
        {.name = "keepsState", .check = boolean_check},
        {.name = "remembersGpus", .check = boolean_check},
        {.name = "findsGpusOnce", .check = gpu_search_rule_check},
        {.name = "needsJob", .check = string_check},
        {.name = "variables", .check = variables_check},
        {.name = "oneMachine", .check = one_machine_check},
        {.name = "unsupported", .check = unsupported_feature_check, .is_list = true},
        {.name = "configFlags", .check = string_check, .is_list = true},
        {.name = "ranks", .check = ranks_setting_check},
        {.name = "port", .check = port_setting_check},
        {.name = "socket", .check = string_setting_check},
        {.name = "certificate", .check = string_setting_check},
        {.name = "clientCertificate", .check = string_setting_check},
        {.name = "pathPrefix", .check = string_setting_check},
        {.name = "model", .check = string_setting_check},
        {.name = "modelFiles", .check = string_setting_check},
        {.name = "modelCache", .check = string_setting_check},
        {.name = "modelRevision", .check = string_setting_check},
        {.name = "mayDiffer", .check = string_check, .is_list = true},
        {.name = "reconnects", .check = boolean_check},
        SHARED_RULES,
        {0},
    };
    json_auto_t *given = json_copy((json_t *)profile);

    /* Null stands for a member that the profile does not inherit. */
    for (const struct member_rule *rule = rules; rule->name; rule++)
        if (json_is_null(json_object_get(given, rule->name)))
            json_object_del(given, rule->name);
    return members_check(given, rules, "profile", error);
}

int recipe_check(const json_t *recipe, struct error *error)
{
    static const struct member_rule rules[] = {
        {.name = "engine", .check = short_name_check, .required = true},
        {.name = "port", .check = port_number_check},
        {.name = "socket", .check = string_check},
        {.name = "model", .check = string_check},
        SHARED_RULES,
        {0},
    };

    return members_check(recipe, rules, "recipe", error);
}
