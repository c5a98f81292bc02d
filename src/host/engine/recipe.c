/* SPDX-License-Identifier: Apache-2.0 */
/* Applies a profile to a workload: reads its address and model from its command line. */
#include <stdint.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/command-line.h"
#include "host/engine/profile.h"

enum { HTTP_PORT = 80, HTTPS_PORT = 443 };

/* The script of a shell that has not started the engine yet may have $NAME or ${NAME}. */
static char *setting_expand(const struct hook_target *target, const char *text)
{
    const char *name = text + strspn(text, "${");
    json_auto_t *names = NULL;

    if (text[0] != '$')
        return text_copy(text);
    names = json_array();
    json_array_append_new(names, json_stringn(name, strcspn(name, "}")));
    return hook_target_setting(target, NULL, names);
}

/* The value that the workload was given for a setting, or NULL. `arguments` are those of the
 * engine if it was found: other processes of the workload may have the same flags. */
static char *setting_read(const struct hook_target *target, const json_t *arguments,
                          const json_t *setting)
{
    const json_t *flags = json_object_get(setting, "flags");
    const struct hook_target engine = {.arguments = arguments};
    const char *first = json_string_value(json_array_get(arguments, 0));
    const json_t *variables = json_object_get(setting, "variables");
    const char *assigned = command_line_variable(target->arguments, variables);
    char *text;

    if (json_is_true(json_object_get(setting, "firstArgument")) && first && first[0] != '-')
        return text_copy(first);
    text = hook_target_setting(arguments ? &engine : target, flags, NULL);
    if (!text && assigned && *assigned)
        return text_copy(assigned);
    return text ? text : hook_target_setting(target, NULL, variables);
}

/* `address` is [SCHEME://][HOST][:PORT][/PATH], maybe in quotes. As for Ollama, a port that is
 * missing or wrong is that of the scheme, or else `otherwise`. */
static int port_of_address(const char *address, int otherwise)
{
    static const char trimmed[] = " \t\r\n\"'";
    const char *whole = address + strspn(address, trimmed), *slashes = strstr(whole, "://");
    const char *start = slashes ? slashes + strlen("://") : whole;
    CLEANUP(free_ptr) char *host = text_format("%.*s", (int)strcspn(start, "/"), start);
    /* An IPv6 address without brackets has no port: more than a number follows its first colon. */
    char *bracket = strchr(host, ']'), *colon = strchr(bracket ? bracket : host, ':');
    int port;

    if (colon) {
        colon[strcspn(colon, trimmed)] = 0;
        if (text_to_int(colon + 1, &port) == 0 && port >= 0 && port <= UINT16_MAX)
            return port;
    }
    if (text_starts_with(whole, "http://"))
        return HTTP_PORT;
    return text_starts_with(whole, "https://") ? HTTPS_PORT : otherwise;
}

/* NULL if the port is unknown, or if the engine chooses one. */
static json_t *port_resolve(const struct hook_target *target, const json_t *arguments,
                            json_t *setting)
{
    CLEANUP(free_ptr) char *text = NULL, *expanded = NULL;
    json_t *usual = json_object_get(setting, "default");
    int port = 0;

    if (!json_is_object(setting))
        return json_incref(setting);
    text = setting_read(target, arguments, setting);
    if (!text)
        return json_incref(usual);
    expanded = setting_expand(target, text);
    if (expanded && json_is_true(json_object_get(setting, "address")))
        port = port_of_address(expanded, (int)json_integer_value(usual));
    else if (!expanded || text_to_int(expanded, &port) < 0)
        return NULL;
    return port >= 1 && port <= UINT16_MAX ? json_integer(port) : NULL;
}

static json_t *string_resolve(const struct hook_target *target, const json_t *arguments,
                              json_t *setting)
{
    CLEANUP(free_ptr) char *text = NULL, *expanded = NULL;

    if (!json_is_object(setting))
        return json_incref(setting);
    text = setting_read(target, arguments, setting);
    expanded = text ? setting_expand(target, text) : NULL;
    if (!expanded || !*expanded || !text_ends_with(expanded, json_member_text(setting, "suffix")))
        return NULL;
    return json_string(expanded);
}

char *profile_flag_value(const struct hook_target *target, const json_t *arguments,
                         const json_t *flags)
{
    json_auto_t *values = json_array();
    const char *last;

    arguments_append_values(values, arguments, flags);
    last = json_string_value(json_array_get(values, json_array_size(values) - 1));
    return last ? setting_expand(target, last) : NULL;
}

bool profile_flag_number(const struct hook_target *target, const json_t *arguments,
                         const json_t *flags, int *ret_number)
{
    CLEANUP(free_ptr) char *text = profile_flag_value(target, arguments, flags);

    return text && text_to_int(text, ret_number) == 0;
}

/* Those of the file follow the model, and come before the flags: the last value counts. */
json_t *profile_arguments(const json_t *profile, const struct hook_target *target)
{
    json_auto_t *commands = hook_target_commands(target);
    json_t *arguments = command_line_find(commands, json_object_get(profile, "commands"));
    const char *first = json_string_value(json_array_get(arguments, 0));
    const size_t position = first && first[0] != '-';

    for (size_t i = 0; i < json_array_size(target->config); i++)
        (void)json_array_insert(arguments, position + i, json_array_get(target->config, i));
    return arguments;
}

json_t *profile_setting(const json_t *profile, const struct hook_target *target, const char *member)
{
    json_auto_t *arguments = profile_arguments(profile, target);

    return string_resolve(target, arguments, json_object_get(profile, member));
}

json_t *profile_values(const json_t *profile, const struct hook_target *target, const char *member)
{
    json_t *setting = json_object_get(profile, member), *values = json_array();
    const json_t *variables = json_object_get(setting, "variables");
    json_auto_t *engine = profile_arguments(profile, target);
    json_auto_t *commands = engine ? json_build("[O]", engine) : hook_target_commands(target);

    if (json_is_string(setting))
        (void)json_array_append(values, setting);
    for (size_t i = 0; i < json_array_size(commands); i++)
        arguments_append_values(values, json_array_get(commands, i),
                                json_object_get(setting, "flags"));
    for (size_t i = 0; i < json_array_size(variables); i++) {
        json_auto_t *name = json_build("[O]", json_array_get(variables, i));
        CLEANUP(free_ptr) char *value = hook_target_setting(target, NULL, name);

        if (value)
            (void)json_array_append_new(values, json_string(value));
    }
    return values;
}

/* How the engine was started to serve its routes. Both are NULL by default. */
struct route_style {
    const json_t *prefix, *certificate;
};

/* A request with an address of its own is for another server of the workload. */
static void action_adapt(json_t *action, const struct route_style *style)
{
    json_t *http = json_object_get(action, "http");

    if (!http || json_object_get(http, "port") || json_object_get(http, "socket"))
        return;
    if (style->certificate && !json_object_get(http, "scheme"))
        json_object_set_new(http, "scheme", json_string("https"));
    if (style->prefix)
        json_object_set_new(
            http, "path",
            json_sprintf("%s%s", json_string_value(style->prefix), json_member_text(http, "path")));
}

/* `owner` is a recipe, or one of its methods. */
static void action_lists_adapt(const json_t *owner, const struct route_style *style)
{
    static const char *const lists[] = {"ready", "warmUp", "prepare", "wake", "wakeSource"};

    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        const json_t *actions = json_object_get(owner, lists[i]);

        for (size_t k = 0; k < json_array_size(actions); k++)
            action_adapt(json_array_get(actions, k), style);
    }
}

static void recipe_adapt(json_t *recipe, const struct route_style *style)
{
    const json_t *methods = json_object_get(recipe, "pause");
    const json_t *canaries = json_object_get(recipe, "canary");

    action_lists_adapt(recipe, style);
    for (size_t i = 0; i < json_array_size(methods); i++)
        action_lists_adapt(json_array_get(methods, i), style);
    for (size_t i = 0; i < json_array_size(canaries); i++)
        action_adapt(json_object_get(json_array_get(canaries, i), "request"), style);
}

/* Many servers send a client on to their login page or their manual. */
static void let_redirects_pass(const json_t *actions)
{
    for (size_t i = 0; i < json_array_size(actions); i++) {
        json_t *action = json_array_get(actions, i);

        if (json_object_get(action, "http") && !json_object_get(action, "statuses"))
            json_object_set_new(action, "statuses", json_build("[ss]", "2xx", "3xx"));
    }
}

/* Some routes answer with success and do nothing, unless the engine has a flag. */
static json_t *usable_methods(const json_t *methods, const json_t *commands, bool is_fresh)
{
    json_t *usable = json_array();
    const json_t *method;
    size_t i;

    json_array_foreach(methods, i, method)
    {
        const char *flag = json_member_text(method, "needsFlag");
        json_auto_t *copy = json_deep_copy(method);
        bool has_flag = !*flag;

        for (size_t k = 0; !has_flag && k < json_array_size(commands); k++)
            has_flag = arguments_have_flag(json_array_get(commands, k), flag);
        json_object_del(copy, "needsFlag");
        json_object_del(copy, "needsTraffic");
        if (has_flag && !(is_fresh && json_is_true(json_object_get(method, "needsTraffic"))))
            json_array_append(usable, copy);
    }
    return usable;
}

json_t *profile_ranks(const json_t *profile, const struct hook_target *target)
{
    const json_t *setting = json_object_get(profile, "ranks");
    json_auto_t *arguments = profile_arguments(profile, target);
    int count;

    if (!profile_flag_number(target, arguments, json_object_get(setting, "flags"), &count) ||
        count < 2 || arguments_have_any(arguments, json_object_get(setting, "unlessFlags")))
        return NULL;
    return json_build("{si sO* sO*}", "count", count < RANKS_MAXIMUM ? count : RANKS_MAXIMUM,
                      "header", json_object_get(setting, "header"), "member",
                      json_object_get(setting, "member"));
}

/* Returns a new array. */
static json_t *canaries_of(const json_t *profile)
{
    json_t *canary = json_deep_copy(json_object_get(profile, "canary"));

    return json_is_object(canary) ? json_build("[o]", canary) : canary;
}

json_t *profile_recipe(const json_t *profile, const struct hook_target *target, bool is_fresh)
{
    static const char *const copied[] = {"apiKey", "ready", "warmUp", "advice"};
    json_auto_t *commands = hook_target_commands(target);
    json_auto_t *arguments = profile_arguments(profile, target);
    json_auto_t *prefix = string_resolve(target, arguments, json_object_get(profile, "pathPrefix"));
    json_auto_t *certificate =
        string_resolve(target, arguments, json_object_get(profile, "certificate"));
    const json_t *methods = json_object_get(profile, "pause");
    json_t *recipe = json_build("{s:s}", "engine", profile_name(profile));

    /* Jansson leaves out a member or an element that is NULL. */
    json_object_set_new(recipe, "port",
                        port_resolve(target, arguments, json_object_get(profile, "port")));
    json_object_set_new(recipe, "socket",
                        string_resolve(target, arguments, json_object_get(profile, "socket")));
    json_object_set_new(recipe, "model",
                        string_resolve(target, arguments, json_object_get(profile, "model")));
    for (size_t i = 0; i < sizeof copied / sizeof *copied; i++)
        json_object_set_new(recipe, copied[i], json_deep_copy(json_object_get(profile, copied[i])));
    let_redirects_pass(json_object_get(recipe, "ready"));
    json_object_set_new(recipe, "canary", canaries_of(profile));
    json_array_append(commands, arguments);
    if (methods)
        json_object_set_new(recipe, "pause", usable_methods(methods, commands, is_fresh));
    recipe_adapt(recipe, &(struct route_style){.prefix = prefix, .certificate = certificate});
    return recipe;
}
