/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/unsupported.h"

#include <string.h>
#include <strings.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/command-line.h"
#include "host/engine/profile.h"

#define BLANKS " \t\r\n"

static bool rule_covers_text(const json_t *rule, const char *text)
{
    return (!json_object_get(rule, "only") || json_member_occurs_in(rule, "only", text)) &&
           !json_member_occurs_in(rule, "except", text);
}

/* The value of a variable that turns a switch off. */
static bool means_false(const char *value)
{
    static const char *const spellings[] = {"", "0", "false", "no", "off"};
    const char *word = value + strspn(value, BLANKS);
    const size_t length = strcspn(word, BLANKS);

    if (word[length + strspn(word + length, BLANKS)])
        return false;
    for (size_t i = 0; i < sizeof spellings / sizeof spellings[0]; i++)
        if (strlen(spellings[i]) == length && strncasecmp(word, spellings[i], length) == 0)
            return true;
    return false;
}

/* As in Python's argparse, --no-NAME overrides the variable of --NAME, and the last one counts. */
static bool is_switched_on(const json_t *rule, const json_t *arguments, const char *variable)
{
    const json_t *flags = json_object_get(rule, "flags");

    for (size_t i = json_array_size(arguments); i > 0; i--) {
        const char *word = json_string_value(json_array_get(arguments, i - 1));
        const bool negates = word && text_starts_with(word, "--no-");
        json_auto_t *as_is = json_build("[O]", json_array_get(arguments, i - 1));
        json_auto_t *positive =
            negates ? json_build("[o]", json_sprintf("--%s", word + strlen("--no-"))) : NULL;

        if (arguments_have_any(as_is, flags))
            return true;
        if (arguments_have_any(positive, flags))
            return false;
    }
    return variable && !means_false(variable);
}

static bool exceeds_limit(const json_t *rule, const struct hook_target *target,
                          const json_t *arguments, const char *variable)
{
    const json_t *above = json_object_get(rule, "above"), *flags = json_object_get(rule, "flags");
    int number, limit = (int)json_integer_value(above);

    if (json_is_object(above) &&
        !profile_flag_number(target, arguments, json_object_get(above, "flags"), &limit))
        return false;
    if (arguments_have_any(arguments, flags))
        return profile_flag_number(target, arguments, flags, &number) && number > limit;
    return variable && text_to_int(variable, &number) == 0 && number > limit;
}

static bool rule_covers_arguments(const json_t *rule, const struct hook_target *target,
                                  const json_t *arguments)
{
    const json_t *flags = json_object_get(rule, "flags"), *with = json_object_get(rule, "with");
    json_auto_t *values = json_array();
    CLEANUP(free_ptr)
    char *variable = hook_target_setting(target, NULL, json_object_get(rule, "variables"));

    if (with && !arguments_have_any(arguments, with))
        return false;
    if (json_object_get(rule, "above"))
        return exceeds_limit(rule, target, arguments, variable);
    if (!json_object_get(rule, "only") && !json_object_get(rule, "except"))
        return is_switched_on(rule, arguments, variable);
    if (!arguments_have_any(arguments, flags))
        return variable && rule_covers_text(rule, variable);
    arguments_append_values(values, arguments, flags);
    for (size_t i = 0; i < json_array_size(values); i++)
        if (rule_covers_text(rule, json_string_value(json_array_get(values, i))))
            return true;
    return false;
}

/* A command, or a request to another server of the workload, may still get through. */
static int check_client_certificate(const json_t *profile, const struct hook_target *target,
                                    struct error *error)
{
    const json_t *ready = json_object_get(profile, "ready");
    json_auto_t *wanted = profile_setting(profile, target, "clientCertificate");
    json_auto_t *own = wanted ? profile_setting(profile, target, "certificate") : NULL;

    for (size_t i = 0; own && i < json_array_size(ready); i++) {
        const json_t *http = json_object_get(json_array_get(ready, i), "http");

        if (http && !json_object_get(http, "port") && !json_object_get(http, "socket"))
            return error_set(error, "engine-unsupported", 0,
                             "The engine can't be saved: it wants a certificate from each client, "
                             "and hooks have no client certificate");
    }
    return 0;
}

int profile_check_arguments(const json_t *profile, const struct hook_target *target,
                            struct error *error)
{
    const json_t *rules = json_object_get(profile, "unsupported");
    json_auto_t *arguments = rules ? profile_arguments(profile, target) : NULL;

    for (size_t i = 0; i < json_array_size(rules); i++) {
        const json_t *rule = json_array_get(rules, i);

        if (rule_covers_arguments(rule, target, arguments))
            return error_set(error, "engine-unsupported", 0, "The engine can't be saved: %s",
                             json_member_text(rule, "reason"));
    }
    return profile ? check_client_certificate(profile, target, error) : 0;
}

/* A profile of the user with `pause` can pass the sentinels itself. */
int profile_check_gated(const json_t *profile, struct error *error)
{
    if (!profile_needs_job(profile) || json_array_size(json_object_get(profile, "pause")) > 0)
        return 0;
    return error_set(error, "engine-unsupported", 0, "%s", json_member_text(profile, "needsJob"));
}

int profile_check_refusal(const json_t *profile, const char *message, struct error *error)
{
    const json_t *rules = json_object_get(profile, "unsupported");

    for (size_t i = 0; i < json_array_size(rules); i++) {
        const json_t *rule = json_array_get(rules, i);
        const char *refusal = json_member_text(rule, "refusal");

        if (*refusal && strstr(message, refusal) && rule_covers_text(rule, message))
            return error_set(error, "engine-unsupported", 0, "The engine can't be saved: %s. %s",
                             json_member_text(rule, "reason"), message);
    }
    return 0;
}
