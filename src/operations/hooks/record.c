/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/record.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/json-shape.h"
#include "base/basic/secret.h"
#include "data/format/manifest.h"
#include "host/engine/profile-check.h"
#include "operations/hooks/sequence.h"

enum { ARGUMENT_MAXIMUM = 1 << 20 };

static json_t *argument_without_secret(const char *before, const char *argument)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(ARGUMENT_MAXIMUM);
    json_t *hidden =
        secret_hide(&text, before, argument) == 0 ? json_string(text.data ? text.data : "") : NULL;

    return hidden ? hidden : json_string("***");
}

json_t *hooks_record_command(const json_t *command)
{
    json_t *hidden = json_array();
    const char *before = NULL;

    for (size_t i = 0; i < json_array_size(command); i++) {
        const char *argument = json_string_value(json_array_get(command, i));

        if (!argument)
            argument = "?";
        (void)json_array_append_new(hidden, argument_without_secret(before, argument));
        before = secret_next_before(before, argument);
    }
    return hidden;
}

static bool has_secret(const char *text)
{
    json_auto_t *hidden = argument_without_secret(NULL, text);

    return !text_equal(json_string_value(hidden), text);
}

static bool is_secret_header(const char *name, const json_t *value)
{
    CLEANUP(free_ptr) char *line = text_format("%s: %s", name, json_string_value(value));

    return has_secret(line);
}

static int check_recorded_request(const json_t *action, struct error *error)
{
    const json_t *http = json_object_get(action, "http");
    const char *name;
    json_t *value;

    if (has_secret(json_member_text(http, "path")))
        return error_set(error, "hook-secret", EINVAL,
                         "A query of `wake` or `canary` would put a secret into the snapshot");
    json_object_foreach(json_object_get(http, "headers"), name, value)
    {
        if (is_secret_header(name, value))
            return error_set(error, "hook-secret", EINVAL,
                             "The header %.100s of `wake` or `canary` would put a secret into the "
                             "snapshot",
                             name);
    }
    return 0;
}

int hooks_record_check_secrets(const json_t *recipe, struct error *error)
{
    const json_t *methods = json_object_get(recipe, "pause");
    const json_t *canaries = json_object_get(recipe, "canary");
    int r = 0;

    for (size_t i = 0; r == 0 && i < json_array_size(canaries); i++)
        r = check_recorded_request(json_object_get(json_array_get(canaries, i), "request"), error);
    for (size_t i = 0; i < json_array_size(methods); i++) {
        const json_t *wake = json_object_get(json_array_get(methods, i), "wake");

        for (size_t j = 0; r == 0 && j < json_array_size(wake); j++)
            r = check_recorded_request(json_array_get(wake, j), error);
    }
    return r;
}

static void hide_secrets_of_request(json_t *http)
{
    CLEANUP(free_ptr) char *body = json_dumps(json_object_get(http, "body"), JSON_ENCODE_ANY);
    const char *name;
    json_t *value;

    json_object_foreach(json_object_get(http, "headers"), name, value)
    {
        if (is_secret_header(name, value))
            (void)json_string_set(value, "***");
    }
    (void)json_object_set_new(http, "path",
                              argument_without_secret(NULL, json_member_text(http, "path")));
    if (body && has_secret(body))
        (void)json_object_set_new(http, "body", json_string("***"));
}

/* For actions that no restore runs. */
static void hide_secrets_of_actions(const json_t *actions)
{
    for (size_t i = 0; i < json_array_size(actions); i++) {
        const json_t *action = json_array_get(actions, i);
        json_t *exec = json_object_get(action, "exec"), *http = json_object_get(action, "http");

        if (http)
            hide_secrets_of_request(http);
        if (exec)
            (void)json_object_set_new(exec, "command",
                                      hooks_record_command(json_object_get(exec, "command")));
    }
}

/* No restore needs `missingTexts`, and earlier releases refuse a recipe with an unknown member. */
static void drop_missing_texts(const json_t *recipe, const json_t *method)
{
    static const char *const lists[] = {"ready", "warmUp", "prepare", "wake", "wakeSource"};

    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        const json_t *own = json_object_get(recipe, lists[i]);
        const json_t *actions = own ? own : json_object_get(method, lists[i]);

        for (size_t k = 0; k < json_array_size(actions); k++)
            (void)json_object_del(json_array_get(actions, k), "missingTexts");
    }
    (void)json_object_del(json_object_get(json_object_get(recipe, "canary"), "request"),
                          "missingTexts");
}

static json_t *recipe_as_used(const struct hooks_record *record)
{
    json_t *recipe = json_deep_copy(record->recipe), *method = json_deep_copy(record->method);

    hide_secrets_of_actions(json_object_get(recipe, "ready"));
    hide_secrets_of_actions(json_object_get(recipe, "warmUp"));
    hide_secrets_of_actions(json_object_get(method, "prepare"));
    hide_secrets_of_actions(json_object_get(method, "wakeSource"));
    if (json_is_string(json_object_get(recipe, "model"))) /* it may be a URL with a password */
        (void)json_object_set_new(
            recipe, "model",
            argument_without_secret(NULL, json_string_value(json_object_get(recipe, "model"))));
    drop_missing_texts(recipe, method);
    (void)json_object_del(recipe, "advice");
    (void)json_object_del(recipe, "pause");
    if (method)
        (void)json_object_set_new(recipe, "pause", json_build("[o]", method));
    if (!record->expected)
        (void)json_object_del(recipe, "canary");
    return recipe;
}

int hooks_record_write(const struct hooks_record *record, json_t **ret_member, struct error *error)
{
    const bool asleep = json_array_size(json_object_get(record->method, "wake")) > 0;
    json_auto_t *member =
        json_build("{so sb so* so* so* so*}", "recipe", recipe_as_used(record),
                   MANIFEST_HOOKS_ASLEEP, (int)asleep, "kept", json_deep_copy(record->kept),
                   "answer", json_deep_copy(record->expected), "ranks",
                   json_deep_copy(record->ranks), "config", json_deep_copy(record->config));
    CLEANUP(free_ptr) char *text = json_dumps(member, JSON_COMPACT);

    if (!text || json_shape(text, strlen(text), MANIFEST_DEPTH_MAXIMUM - 1,
                            MANIFEST_VALUES_MAXIMUM / 4) != JSON_SHAPE_SOUND)
        return error_set(error, "hook-invalid", EINVAL,
                         "The hooks and the answer to the canary are too large or nested too "
                         "deeply for a snapshot");
    *ret_member = STEAL_PTR(member);
    return 0;
}

static bool are_kept_values(json_t *kept)
{
    const char *name;
    json_t *value;

    json_object_foreach(kept, name, value)
    {
        if (!json_is_string(value) || json_string_length(value) > KEPT_TEXT_MAXIMUM)
            return false;
    }
    return !kept || (json_is_object(kept) && json_object_size(kept) <= KEPT_VALUES_MAXIMUM);
}

static bool are_valid_ranks(const json_t *ranks)
{
    const json_int_t count = json_integer_value(json_object_get(ranks, "count"));

    return !ranks || (count >= 1 && count <= RANKS_MAXIMUM);
}

/* Returns the name of the first part beside the recipe that is not valid, or NULL. */
static const char *find_invalid_part(const json_t *member)
{
    const json_t *recipe = json_object_get(member, "recipe");
    const json_t *answer = json_object_get(member, "answer");
    const json_t *config = json_object_get(member, "config");
    const json_t *canary = json_object_get(recipe, "canary");

    if (!json_is_object(recipe) || json_array_size(json_object_get(recipe, "pause")) > 1)
        return "recipe";
    if (!are_kept_values(json_object_get(member, "kept")))
        return "kept";
    if (!are_valid_ranks(json_object_get(member, "ranks")))
        return "ranks";
    if (config && profile_check(config, NULL) < 0)
        return "config";
    if (!answer != !canary || json_is_array(canary))
        return "answer";
    if (answer && (!json_is_boolean(json_object_get(answer, "exact")) ||
                   json_object_size(json_object_get(answer, "values")) == 0))
        return "answer";
    return NULL;
}

int hooks_record_read(const json_t *member, struct hooks_record *ret_record, struct error *error)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    const json_t *recipe = json_object_get(member, "recipe");
    const char *invalid = member ? find_invalid_part(member) : NULL;

    if (invalid)
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has an invalid hooks.%s", invalid);
    if (member && recipe_check(recipe, &problem) < 0)
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has an invalid hooks.recipe: %s", problem.message);
    *ret_record = (struct hooks_record){
        .recipe = recipe,
        .method = json_array_get(json_object_get(recipe, "pause"), 0),
        .kept = json_object_get(member, "kept"),
        .expected = json_object_get(member, "answer"),
        .ranks = json_object_get(member, "ranks"),
        .config = json_object_get(member, "config"),
    };
    return 0;
}
