/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/model-paths.h"

#include <limits.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/profile.h"

#define VARIABLE_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"

/* In the order in which the library huggingface_hub looks at them. */
static const struct {
    const char *variable, *below;
} hub_caches[] = {
    {"HF_HUB_CACHE", ""},
    {"HUGGINGFACE_HUB_CACHE", ""},
    {"HF_HOME", "/hub"},
    {"XDG_CACHE_HOME", "/huggingface/hub"},
    {"HOME", "/.cache/huggingface/hub"},
};

/* Returns "models--ORG--NAME" for ORG/NAME or ORG/NAME:VARIANT, or NULL for a path or a URL. */
static char *hub_repository_folder(const char *name)
{
    const int first = (int)strcspn(name, "/:");
    const char *second = name + first + 1;

    if (first == 0 || name[0] == '.' || strchr(name, '/') != strrchr(name, '/'))
        return NULL;
    if (name[first] != '/')
        return text_format("models--%.*s", first, name);
    return text_format("models--%.*s--%.*s", first, name, (int)strcspn(second, ":"), second);
}

/* Kubernetes and Docker pass "~" and $NAME on as they are, and huggingface_hub replaces them. */
static char *expand_path(const struct hook_target *target, const char *path)
{
    CLEANUP(buffer_done) struct buffer whole = BUFFER_INIT(PATH_MAX);
    CLEANUP(free_ptr)
    char *rest = text_starts_with(path, "~/") ? text_format("$HOME%s", path + 1) : text_copy(path);
    int r = 0;

    for (const char *at = rest; r == 0 && *at;) {
        const size_t braces = text_starts_with(at, "${");
        const size_t length = *at == '$' ? strspn(at + 1 + braces, VARIABLE_LETTERS) : 0;
        const bool is_variable = length > 0 && (!braces || at[2 + length] == '}');
        CLEANUP(free_ptr) char *name = text_format("%.*s", (int)length, at + 1 + braces);
        CLEANUP(free_ptr)
        char *value = is_variable ? hook_target_last_variable(target, name) : NULL;

        r = value ? buffer_printf(&whole, "%s", value) : buffer_append(&whole, at, 1);
        at += value ? 1 + length + 2 * braces : 1;
    }
    return text_copy(r == 0 && whole.data ? whole.data : path);
}

static void append_hub_cache(json_t *caches, const struct hook_target *target, const char *cache,
                             const char *below)
{
    CLEANUP(free_ptr) char *path = cache ? expand_path(target, cache) : NULL;

    if (path)
        (void)json_array_append_new(caches, json_sprintf("%s%s", path, below));
}

static json_t *list_hub_caches(const json_t *profile, const struct hook_target *target)
{
    json_auto_t *own = profile_setting(profile, target, "modelCache");
    json_t *caches = json_array();

    append_hub_cache(caches, target, json_string_value(own), "");
    for (size_t i = 0; i < sizeof hub_caches / sizeof *hub_caches; i++) {
        CLEANUP(free_ptr) char *cache = hook_target_last_variable(target, hub_caches[i].variable);

        append_hub_cache(caches, target, cache, hub_caches[i].below);
    }
    return caches;
}

static void append_candidates(json_t *paths, const struct hook_target *target, const json_t *caches,
                              const char *name)
{
    CLEANUP(free_ptr) char *path = expand_path(target, name);
    CLEANUP(free_ptr) char *repository = hub_repository_folder(path);

    if (*path)
        (void)json_array_append_new(paths, json_string(path));
    for (size_t i = 0; repository && i < json_array_size(caches); i++)
        (void)json_array_append_new(
            paths, json_sprintf("%s/%s", json_string_value(json_array_get(caches, i)), repository));
}

static bool is_switch(const char *option)
{
    return text_starts_with(option, "--enable") || text_starts_with(option, "--disable") ||
           text_starts_with(option, "--no-") || text_starts_with(option, "--trust") ||
           text_starts_with(option, "--enforce");
}

/* The model may also follow options, as in `vllm serve --port 80 MODEL`. The value of an option
 * looks the same, so a word counts only if the one before it needs no value. */
static void append_later_arguments(json_t *paths, const struct hook_target *target,
                                   const json_t *caches, const json_t *arguments)
{
    for (size_t i = 1; i < json_array_size(arguments); i++) {
        const char *before = json_string_value(json_array_get(arguments, i - 1));
        const char *word = json_string_value(json_array_get(arguments, i));

        if (word[0] != '-' && (before[0] != '-' || strchr(before, '=') || is_switch(before)))
            append_candidates(paths, target, caches, word);
    }
}

json_t *profile_model_paths(const json_t *profile, const struct hook_target *target)
{
    const json_t *setting = json_object_get(profile, "model");
    json_auto_t *name = NULL, *caches = NULL, *arguments = NULL;
    json_t *paths;

    if (!setting)
        return NULL;
    name = profile_setting(profile, target, "model");
    caches = list_hub_caches(profile, target);
    paths = json_array();
    if (name) {
        append_candidates(paths, target, caches, json_string_value(name));
    } else if (json_is_true(json_object_get(setting, "firstArgument"))) {
        arguments = profile_arguments(profile, target);
        append_later_arguments(paths, target, caches, arguments);
    }
    return json_build("{sO* so so*}", "name", name, "paths", paths, "revision",
                      profile_setting(profile, target, "modelRevision"));
}

/* The names in a value: {"path": NAME} or {"model": NAME}, also in a list; or items between commas,
 * each of which may be ALIAS=NAME or NAME:SCALE. */
static void append_names_of_value(json_t *files, const struct hook_target *target,
                                  const json_t *caches, const char *value)
{
    static const char *const members[] = {"path", "lora_path", "model"};
    json_auto_t *parsed = json_loads(value, 0, NULL);
    CLEANUP(free_ptr) char *items = text_copy(parsed || strpbrk(value, "{\n") ? "" : value);

    for (size_t i = 0; parsed && (i == 0 || i < json_array_size(parsed)); i++) {
        const json_t *object = json_is_array(parsed) ? json_array_get(parsed, i) : parsed;
        json_t *paths = json_array();

        for (size_t k = 0; k < sizeof members / sizeof *members; k++)
            if (*json_member_text(object, members[k]))
                append_candidates(paths, target, caches, json_member_text(object, members[k]));
        (void)json_array_append_new(files, paths);
    }
    for (char *rest = items, *item; (item = strtok_r(NULL, ",", &rest));) {
        char *alias_end = strchr(item, '='), *scale = strrchr(item, ':');
        json_t *paths = json_array();

        append_candidates(paths, target, caches, item);
        if (scale)
            *scale = 0;
        if (scale || alias_end)
            append_candidates(paths, target, caches, alias_end ? alias_end + 1 : item);
        (void)json_array_append_new(files, paths);
    }
}

json_t *profile_model_files(const json_t *profile, const struct hook_target *target)
{
    json_auto_t *values = profile_values(profile, target, "modelFiles");
    json_auto_t *caches = json_array_size(values) ? list_hub_caches(profile, target) : NULL;
    json_t *files = json_array();

    for (size_t i = 0; i < json_array_size(values); i++)
        append_names_of_value(files, target, caches, json_string_value(json_array_get(values, i)));
    return files;
}
