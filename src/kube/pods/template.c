/* SPDX-License-Identifier: Apache-2.0 */
/* Records the command and the environment of a container. */
#include "kube/pods/template.h"

#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/pods/engine.h"
#include "kube/pods/exempt-variables.h"
#include "kube/pods/identity.h"
#include "kube/pods/template-parts.h"
#include "kube/pods/waiting.h"

enum { DIGEST_DIGITS = 32 };

json_t *template_digest(const char *salt, const void *data, size_t length)
{
    CLEANUP(free_ptr) char *plain = text_sha256(data, length, 64);
    CLEANUP(free_ptr) char *salted = text_format("%s%s", salt, plain);
    CLEANUP(free_ptr) char *digest = text_sha256(salted, strlen(salted), DIGEST_DIGITS);

    return json_string(digest);
}

json_t *template_digest_json(const char *salt, const json_t *value)
{
    CLEANUP(free_ptr) char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS);

    return template_digest(salt, text ? text : "", text ? strlen(text) : 0);
}

/* "": there are fewer arguments. */
static const char *argument_at(const json_t *arguments, size_t index)
{
    const char *text = json_string_value(json_array_get(arguments, index));

    return text ? text : "";
}

static const char *program_name(const json_t *arguments)
{
    const char *path = argument_at(arguments, 0), *slash = strrchr(path, '/');

    return slash ? slash + 1 : path;
}

/* The number of leading arguments that belong to a program which only starts the rest. */
static size_t measure_launcher(const json_t *arguments)
{
    static const char *const entrypoints[] = {"restore-entrypoint", "smart-entrypoint*", NULL};
    size_t count = 1;

    if (text_equal(argument_at(arguments, 1), "-c") &&
        text_equal(argument_at(arguments, 3), WAIT_SCRIPT_NAME))
        return 4;
    /* Dynamo's script has the path of a file as its first argument. */
    if (text_equal(argument_at(arguments, 1), "-c") &&
        text_equal(argument_at(arguments, 3), "dynamo-cuda-checkpoint"))
        return 5;
    if (text_equal(program_name(arguments), "cuda-checkpoint"))
        return text_equal(argument_at(arguments, 1), "--launch-job") ? 2 : 0;
    if (!pattern_matches_any(program_name(arguments), entrypoints))
        return 0;
    if (text_equal(argument_at(arguments, count), "--wait"))
        count += 2;
    else if (text_starts_with(argument_at(arguments, count), "--wait="))
        count++;
    return count + text_equal(argument_at(arguments, count), "--");
}

/* Returns a new list with the elements of both, which may be NULL, but without launchers. */
static json_t *join_without_launchers(json_t *first, json_t *second, bool *ret_launched)
{
    json_t *arguments = json_array();
    size_t count;

    (void)json_array_extend(arguments, first);
    (void)json_array_extend(arguments, second);
    *ret_launched = false;
    while ((count = measure_launcher(arguments)) > 0) {
        *ret_launched = true;
        while (count-- > 0)
            (void)json_array_remove(arguments, 0);
    }
    return arguments;
}

json_t *template_command(const json_t *container)
{
    bool launched;

    return join_without_launchers(json_object_get(container, "command"),
                                  json_object_get(container, "args"), &launched);
}

/* `started`: the arguments of the runtime, without launchers. */
static bool has_no_program(const json_t *container, json_t *started, bool launched)
{
    json_auto_t *bare = json_build("{sO}", "command", started);

    /* The script of `--start asleep` replaces the entry point of the image, if there was no
     * command. So an empty rest is what the pod has asked for. */
    if (text_equal(argument_at(json_object_get(container, "command"), 3), WAIT_SCRIPT_NAME))
        return false;
    if (json_array_size(started) == 0)
        return true;
    /* Behind a launcher, a script is the program, even if it looks for the end of a restore. */
    return launched ? text_equal(program_name(started), "sleep") : container_only_waits(bare);
}

/* The pod's arguments still have "$(POD_IP)", and the runtime's have the entry point of the image.
 * Two containers run the same if they agree in either form. */
static json_t *describe_command(const struct template_subject *subject, const json_t *container,
                                const char *salt)
{
    bool launched;
    json_auto_t *written = template_command(container);
    json_auto_t *started =
        join_without_launchers(json_object_get(subject->process, "args"), NULL, &launched);

    if (!subject->runs_command && has_no_program(container, started, launched))
        return NULL;
    return json_build("{so so}", "pod", template_digest_json(salt, written), "runtime",
                      template_digest_json(salt, started));
}

/* Returns the variables that the runtime has set as a new object. */
static json_t *read_environment(const json_t *process)
{
    json_t *environment = json_object(), *entry;
    size_t i;

    json_array_foreach(json_object_get(process, "env"), i, entry)
    {
        const char *text = json_string_value(entry), *equals = text ? strchr(text, '=') : NULL;

        if (equals)
            (void)json_object_setn_new(environment, text, (size_t)(equals - text),
                                       json_string(equals + 1));
    }
    return environment;
}

/* Users also call a variable NAME_SERVICE_HOST, but only the kubelet repeats its value in
 * NAME_PORT_80_TCP_ADDR. `length`: of NAME at the beginning of `name`. */
static bool has_service(const json_t *environment, const char *name, int length)
{
    static const char *const protocols[] = {"TCP", "UDP", "SCTP"};
    CLEANUP(free_ptr) char *host = text_format("%.*s_SERVICE_HOST", length, name);
    CLEANUP(free_ptr) char *port = text_format("%.*s_SERVICE_PORT", length, name);

    for (size_t i = 0; i < sizeof protocols / sizeof protocols[0]; i++) {
        CLEANUP(free_ptr)
        char *address = text_format("%.*s_PORT_%s_%s_ADDR", length, name,
                                    json_member_text(environment, port), protocols[i]);

        if (json_equal(json_object_get(environment, address), json_object_get(environment, host)))
            return true;
    }
    return false;
}

/* Whether the kubelet has set this variable for a Service. It does so for those that exist when the
 * container starts. Its NAME_PORT is a URL. */
static bool is_service_link(const json_t *environment, const char *name)
{
    static const char *const endings[] = {"_SERVICE_HOST", "_SERVICE_PORT", "_SERVICE_PORT_*",
                                          "_PORT",         "_PORT_[0-9]*",  NULL};

    for (const char *end = strchr(name, '_'); end; end = strchr(end + 1, '_')) {
        if (!pattern_matches_any(end, endings) ||
            !has_service(environment, name, (int)(end - name)))
            continue;
        /* The pod may have its own NAME_PORT. */
        if (!text_equal(end, "_PORT") || strstr(json_member_text(environment, name), "://"))
            return true;
    }
    return false;
}

/* The runtime does not say where a variable is from. So with `envFrom`, those of the image count,
 * too. They are the same in each container of that image. */
static bool may_be_imported(const json_t *container, const char *name)
{
    static const char *const of_node[] = {"HOSTNAME",
                                          "HOME",
                                          "TERM",
                                          "container",
                                          "CUDA_VISIBLE_DEVICES",
                                          "CUDA_MPS_*",
                                          "NVIDIA_CTK_*",
                                          "NVIDIA_GDRCOPY",
                                          "NVIDIA_GDS",
                                          "NVIDIA_IMEX_CHANNELS",
                                          "NVIDIA_MIG_*",
                                          "NVIDIA_MOFED",
                                          "NVIDIA_NVSWITCH",
                                          "PCIDEVICE_*",
                                          "PCI_RESOURCE_*",
                                          NULL};
    json_t *from;
    size_t i;

    json_array_foreach(json_object_get(container, "envFrom"), i, from)
    {
        if (text_starts_with(name, json_member_text(from, "prefix")))
            return !pattern_matches_any(name, of_node);
    }
    return false;
}

/* Returns a list of libraries without those of Stasis. The caller frees it. */
static char *without_own_libraries(const char *list)
{
    static const char *const own[] = {CONTROL_DIRECTORY "/*", ENTRYPOINT_DIRECTORY "/*", NULL};
    CLEANUP(free_ptr) char *copy = text_copy(list);
    char *others = text_copy(""), *rest = NULL;

    for (char *path = strtok_r(copy, ": ", &rest); path; path = strtok_r(NULL, ": ", &rest)) {
        CLEANUP(free_ptr) char *before = others;

        others = pattern_matches_any(path, own)
                     ? text_copy(before)
                     : text_format("%s%s%s", before, *before ? ":" : "", path);
    }
    return others;
}

/* null: Stasis has set the variable, and may hide that of the image. */
static json_t *describe_value(const char *name, const char *value, const char *salt)
{
    bool libraries = text_equal(name, "LD_PRELOAD") || text_equal(name, VARIABLE_HOOK);
    CLEANUP(free_ptr) char *kept = libraries ? without_own_libraries(value) : text_copy(value);
    CLEANUP(free_ptr) char *both = text_format("%s=%s", name, kept);

    return *value && !*kept ? json_null() : template_digest(salt, both, strlen(both));
}

/* A value with "$(OTHER)" is recorded as it is written. OTHER has its own entry, or differs by
 * design. */
static void add_declared(json_t *variables, const json_t *variable, const json_t *environment,
                         const char *salt)
{
    const json_t *from = json_object_get(variable, "valueFrom");
    const char *name = json_member_text(variable, "name");
    const char *value = from ? kube_text(environment, name) : json_member_text(variable, "value");

    if (json_object_get(from, "fieldRef") || json_object_get(from, "resourceFieldRef"))
        (void)json_object_set_new(variables, name, json_true());
    else if (value) /* an optional key may be missing */
        (void)json_object_set_new(variables, name, describe_value(name, value, salt));
}

static void describe_environment(json_t *record, const json_t *container, const json_t *process,
                                 const char *salt)
{
    json_auto_t *environment = read_environment(process);
    json_t *variables = kube_member(record, "variables", json_object);
    json_t *inherited = kube_member(record, "inherited", json_object), *value;
    const char *name;
    size_t i;

    json_array_foreach(json_object_get(container, "env"), i, value)
        add_declared(variables, value, environment, salt);
    json_object_foreach(environment, name, value)
    {
        if (json_object_get(variables, name) || is_service_link(environment, name))
            continue;
        (void)json_object_set_new(may_be_imported(container, name) ? variables : inherited, name,
                                  describe_value(name, json_string_value(value), salt));
    }
}

/* Shaping adds the variables of a profile. The admission policy can't know them, so its pods lack
 * them. So does the target of a worker that needs a Job. */
static void disregard_profile(json_t *record, const json_t *pod, const json_t *container)
{
    json_auto_t *profile = NULL;
    const char *name;
    json_t *value;

    if (pod_engine_profile(pod, container, &profile, NULL) < 0 ||
        !(pod_has_hooks(pod) || profile_needs_job(profile)))
        return;
    json_object_foreach((json_t *)profile_variables(profile), name, value)
    {
        if (json_equal(kube_get(kube_find(kube_get(container, "env"), "name", name), "value"),
                       value))
            (void)json_object_set_new(json_object_get(record, "variables"), name, json_null());
    }
}

static void disregard_controller(json_t *record, const json_t *pod)
{
    json_t *variables = json_object_get(record, "variables");

    for (void *at = json_object_iter(variables); at; at = json_object_iter_next(variables, at)) {
        if (variable_is_of_controller(pod, json_object_iter_key(at)))
            (void)json_object_iter_set_new(variables, at, json_null());
    }
}

static bool writes_volume_of(const json_t *writer, const json_t *container)
{
    json_t *mount;
    size_t i;

    json_array_foreach(json_object_get(writer, "volumeMounts"), i, mount)
    {
        const char *path = kube_text(kube_find(json_object_get(container, "volumeMounts"), "name",
                                               json_member_text(mount, "name")),
                                     "mountPath");

        if (path && !text_equal(path, ENTRYPOINT_DIRECTORY) &&
            !json_is_true(json_object_get(mount, "readOnly")))
            return true;
    }
    return false;
}

/* An init container may write the configuration that the program reads. */
static json_t *describe_init_containers(const json_t *pod, const json_t *container,
                                        const char *salt)
{
    json_t *described = json_object(), *one;
    size_t i;

    json_array_foreach(kube_get(pod, "spec", "initContainers"), i, one)
    {
        json_auto_t *inputs = NULL;

        if (!writes_volume_of(one, container))
            continue;
        inputs = json_build("[O?O?O?O?O?]", kube_get(one, "image"), kube_get(one, "command"),
                            kube_get(one, "args"), kube_get(one, "env"), kube_get(one, "envFrom"));
        (void)json_object_set_new(described, json_member_text(one, "name"),
                                  template_digest_json(salt, inputs));
    }
    return described;
}

json_t *template_describe(const struct template_subject *subject, const char *salt)
{
    const json_t *container =
        kube_find(kube_get(subject->pod, "spec", "containers"), "name", subject->container);
    const char *directory = json_member_text(subject->process, "cwd");
    json_t *record = json_build("{si ss so* so so}", "format", TEMPLATE_FORMAT, "salt", salt,
                                "command", describe_command(subject, container, salt), "directory",
                                template_digest(salt, directory, strlen(directory)), "volumes",
                                template_describe_volumes(subject, container, salt));

    describe_environment(record, container, subject->process, salt);
    disregard_profile(record, subject->pod, container);
    disregard_controller(record, subject->pod);
    (void)json_object_set_new(record, "init_containers",
                              describe_init_containers(subject->pod, container, salt));
    return record;
}

const char *template_salt(const json_t *record)
{
    return kube_number(record, "format") == TEMPLATE_FORMAT ? kube_text(record, "salt") : NULL;
}

bool template_is_binding(const json_t *pod, const char *container)
{
    /* The pod of a graph does not show whether it has a `checkpointRef`. Our operator sets the
     * annotation if the checkpoint is from the pod's own template. */
    static const char *const labels[] = {LABEL_HASH_SNAPSHOT, LABEL_HASH_CHREK,
                                         LABEL_HASH_STANDALONE, LABEL_GRAPH};
    const json_t *found = kube_find(kube_get(pod, "spec", "containers"), "name", container);
    const char *chosen = kube_annotation(pod, ANNOTATION_TEMPLATE_CHECK);

    if (chosen)
        return !text_equal(chosen, "warn");
    if (text_equal(kube_label(pod, LABEL_AUTO), "true"))
        return true;
    for (size_t i = 0; i < sizeof labels / sizeof labels[0]; i++) {
        if (kube_label(pod, labels[i]))
            return false;
    }
    return kube_label(pod, LABEL_ID_SNAPSHOT) && !kube_label(pod, LABEL_TARGET_CHREK) &&
           !kube_find(json_object_get(found, "env"), "name", VARIABLE_HASH);
}
