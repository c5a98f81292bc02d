/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/profile.h"

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/built-in.h"
#include "host/engine/command-line.h"
#include "host/engine/profile-check.h"
#include "host/engine/profile-spelling.h"

#define UNNAMED_PROFILE "custom"

const char *const *engine_names(void)
{
    return built_in_choices;
}

static bool is_found_only_as_command(const json_t *profile)
{
    return json_is_true(json_object_get(profile, "onlyAsCommand"));
}

json_t *engine_patterns(const char *member)
{
    json_t *patterns = json_array();

    for (const char *const *text = built_in_profiles; *text; text++) {
        json_auto_t *profile = json_loads(*text, 0, NULL);

        if (!is_found_only_as_command(profile))
            json_array_extend(patterns, json_object_get(profile, member));
    }
    return patterns;
}

bool profile_is_of_stateless_engine(const json_t *profile)
{
    const json_t *command = json_array_get(json_object_get(profile, "commands"), 0);
    bool is_built_in = false;

    for (const char *const *text = built_in_profiles; *text && !is_built_in; text++) {
        json_auto_t *built_in = json_loads(*text, 0, NULL);
        const json_t *patterns = json_object_get(built_in, "commands");

        for (size_t i = 0; i < json_array_size(patterns); i++)
            is_built_in |= json_equal(command, json_array_get(patterns, i));
    }
    return is_built_in && !json_is_true(json_object_get(profile, "keepsState"));
}

bool profile_remembers_gpus(const json_t *profile)
{
    return json_is_true(json_object_get(profile, "remembersGpus"));
}

bool profile_needs_job(const json_t *profile)
{
    return json_object_get(profile, "needsJob") != NULL;
}

static bool names_a_profile(const char *name)
{
    return name && !text_equal(name, ENGINE_AUTO) && !text_equal(name, ENGINE_NONE);
}

static int engine_refuse(const char *name, struct error *error)
{
    CLEANUP(buffer_done) struct buffer known = BUFFER_INIT(1024);

    for (const char *const *choice = built_in_choices; *choice; choice++)
        if (names_a_profile(*choice))
            (void)buffer_printf(&known, "%s%s", known.length ? ", " : "", *choice);
    return error_set(error, "engine-unknown", EINVAL, "no profile has the name \"%s\"; use %s",
                     name, known.data ? known.data : ENGINE_AUTO);
}

/* The profile with this name; for NULL, the one whose engine is in `commands`, or NULL. */
static int built_in_find(const char *name, const json_t *commands, json_t **ret_profile,
                         struct error *error)
{
    for (const char *const *text = built_in_profiles; *text; text++) {
        json_auto_t *profile = json_loads(*text, 0, NULL);
        const json_t *patterns = json_object_get(profile, "commands");
        json_auto_t *arguments = is_found_only_as_command(profile)
                                     ? command_line_match(json_array_get(commands, 0), patterns)
                                     : command_line_find(commands, patterns);

        if (!profile)
            return error_set(error, "out-of-memory", ENOMEM, "could not read the profiles");
        if (name ? text_equal(profile_name(profile), name) : arguments != NULL) {
            *ret_profile = STEAL_PTR(profile);
            return 0;
        }
    }
    if (name)
        return engine_refuse(name, error);
    *ret_profile = NULL;
    return 0;
}

/* The built-in profile whose members the user's own replaces, or NULL. */
static int base_profile_find(const struct engine_choice *choice, const json_t *commands,
                             json_t **ret_profile, struct error *error)
{
    const char *extended = json_string_value(json_object_get(choice->profile, "extends"));
    const char *name = names_a_profile(choice->name) ? choice->name : extended;
    const bool wants_worker = choice->finds_workers && !choice->name && !extended;
    json_auto_t *found = NULL;
    int r;

    if (extended && !text_equal(name, extended))
        return error_set(error, "profile-invalid", EINVAL,
                         "the profile extends %s, but the engine is %s", extended, name);
    r = built_in_find(name, wants_worker || text_equal(choice->name, ENGINE_AUTO) ? commands : NULL,
                      &found, error);
    if (r == 0)
        *ret_profile = wants_worker && !profile_needs_job(found) ? NULL : STEAL_PTR(found);
    return r;
}

/* A member that is null removes that of the base. */
static json_t *profile_merge(const json_t *base, const json_t *own)
{
    json_t *merged = base ? json_deep_copy(base) : json_object();
    const json_t *value;
    const char *key;

    json_object_foreach((json_t *)own, key, value)
    {
        if (json_is_null(value))
            json_object_del(merged, key);
        else
            json_object_set_new(merged, key, json_deep_copy(value));
    }
    return merged;
}

/* Behind a script file the arguments are not known, and the engine may span several machines. */
static void add_variables_of_one_machine(json_t *profile, const json_t *commands)
{
    const json_t *rule = json_object_get(profile, "oneMachine");
    json_auto_t *arguments = command_line_find(commands, json_object_get(profile, "commands"));

    if (!rule || !arguments || arguments_have_any(arguments, json_object_get(rule, "unlessFlags")))
        return;
    if (!profile_variables(profile))
        json_object_set_new(profile, "variables", json_object());
    json_object_update_missing(json_object_get(profile, "variables"),
                               json_object_get(rule, "variables"));
}

int profile_find(const struct engine_choice *choice, const json_t *commands, json_t **ret_profile,
                 struct error *error)
{
    json_auto_t *base = NULL, *own = choice->profile ? profile_respell(choice->profile) : NULL;
    int r = own ? profile_check(own, error) : 0;

    if (r >= 0)
        r = base_profile_find(choice, commands, &base, error);
    if (r < 0)
        return r;
    *ret_profile = own ? profile_merge(base, own) : STEAL_PTR(base);
    add_variables_of_one_machine(*ret_profile, commands);
    return 0;
}

int engine_choice_check(const struct engine_choice *choice, struct error *error)
{
    json_auto_t *profile = NULL;

    return profile_find(choice, NULL, &profile, error);
}

const char *profile_name(const json_t *profile)
{
    const char *name = json_member_text(profile, "name");

    return *name ? name : UNNAMED_PROFILE;
}

const json_t *profile_variables(const json_t *profile)
{
    return json_object_get(profile, "variables");
}
