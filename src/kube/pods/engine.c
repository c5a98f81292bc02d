/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/engine.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "base/yaml/yaml-tree.h"
#include "host/engine/unsupported.h"
#include "kube/client/object.h"
#include "kube/pods/template.h"

/* Templates of Helm often leave an annotation empty. */
static const char *annotation_or_null(const json_t *pod, const char *key)
{
    const char *text = kube_annotation(pod, key);

    return text && *text ? text : NULL;
}

bool pod_has_hooks(const json_t *pod)
{
    const char *name = annotation_or_null(pod, ANNOTATION_ENGINE);

    return annotation_or_null(pod, ANNOTATION_PROFILE) || (name && !text_equal(name, ENGINE_NONE));
}

static int parse_profile(const char *text, json_t **ret_profile, struct error *error)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    json_auto_t *documents = NULL;

    if (yaml_parse_strict(text, strlen(text), YAML_PROFILE, &documents, &problem) < 0)
        return error_set(error, "profile-invalid", EINVAL, "%s", problem.message);
    if (json_array_size(documents) != 1)
        return error_set(error, "profile-invalid", EINVAL, "it must be one object");
    *ret_profile = json_incref(json_array_get(documents, 0));
    return 0;
}

int pod_engine_read(const json_t *pod, struct pod_engine *ret_engine, struct error *error)
{
    const char *text = annotation_or_null(pod, ANNOTATION_PROFILE);
    struct engine_choice choice = {.name = annotation_or_null(pod, ANNOTATION_ENGINE),
                                   .finds_workers = true};
    json_auto_t *profile = NULL;
    int r = text ? parse_profile(text, &profile, error) : 0;

    if (r < 0)
        return error_wrap(error, r, "The annotation " ANNOTATION_PROFILE);
    if (!choice.name && text_equal(kube_label(pod, LABEL_AUTO), "true") &&
        !kube_label(pod, LABEL_ID_SNAPSHOT))
        choice.name = ENGINE_AUTO;
    choice.profile = profile;
    r = engine_choice_check(&choice, error);
    if (r < 0)
        return error_wrap(error, r, "The annotations of the pod");
    *ret_engine = (struct pod_engine){.choice = choice, .profile = STEAL_PTR(profile)};
    return 0;
}

void pod_engine_done(struct pod_engine *engine)
{
    json_decref(engine->profile);
    *engine = (struct pod_engine){0};
}

int pod_engine_profile(const json_t *pod, const json_t *container, json_t **ret_profile,
                       struct error *error)
{
    CLEANUP(pod_engine_done) struct pod_engine engine = {0};
    json_auto_t *commands = json_build("[o]", template_command(container));
    int r = pod_engine_read(pod, &engine, error);

    return r < 0 ? r : profile_find(&engine.choice, commands, ret_profile, error);
}

static bool command_mentions(const json_t *command, const char *name)
{
    for (size_t i = 0; i < json_array_size(command); i++)
        if (strstr(json_string_value(json_array_get(command, i)), name))
            return true;
    return false;
}

/* Dynamo ends at some settings before the agent can look at its process, so `env` counts here, too.
 * A value is left empty if the kubelet or the command may replace it. A script file may replace
 * any, or override it with a flag. */
static json_t *list_worker_variables(const json_t *container, const json_t *profile,
                                     json_t *command)
{
    const json_t *entries = json_object_get(container, "env");
    json_auto_t *arguments =
        profile_arguments(profile, &(struct hook_target){.arguments = command});
    json_t *variables = json_array();

    for (size_t i = 0; arguments && i < json_array_size(entries); i++) {
        const char *name = json_member_text(json_array_get(entries, i), "name");
        const char *value = json_member_text(json_array_get(entries, i), "value");
        const bool is_known = !strchr(value, '$') && !command_mentions(command, name);

        (void)json_array_append_new(variables, json_sprintf("%s=%s", name, is_known ? value : ""));
    }
    return variables;
}

int pod_engine_check_worker(const json_t *pod, const json_t *container, const json_t *profile,
                            struct error *error)
{
    json_auto_t *command = template_command(container), *variables = NULL;

    if (!profile_needs_job(profile) || kube_annotation(pod, ANNOTATION_GROUP_SIZE))
        return 0;
    /* The kubelet or a shell will replace a variable, so only the agent can judge this command. */
    for (size_t i = 0; i < json_array_size(command); i++) {
        const char *argument = json_string_value(json_array_get(command, i));

        if (!argument || strchr(argument, '$'))
            return 0;
    }
    variables = list_worker_variables(container, profile, command);
    return profile_check_arguments(
        profile, &(struct hook_target){.arguments = command, .environment = variables}, error);
}
