/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/auto/id.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/quantity.h"
#include "base/basic/text.h"
#include "base/proc/processor.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/pods/exempt-variables.h"
#include "kube/pods/start.h"

/* Equal ids only make a restore be tried. The check of the template decides, with strong digests.
 */
static uint64_t digest_json(const json_t *value)
{
    CLEANUP(free_ptr) char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS);

    return XXH64(text ? text : "", text ? strlen(text) : 0, 0);
}

/* The levels of the x86-64 psABI, as far as processor_parse_features() has their features. */
static const char *processor_name(const struct node_facts *facts)
{
    static const char *const levels[][2] = {
        {"x86-64-v4", "avx512f avx512bw avx512cd avx512dq avx512vl"},
        {"x86-64-v3", "avx avx2 bmi1 bmi2 f16c fma movbe"},
        {"x86-64-v2", "popcnt sse4_1 sse4_2 ssse3"}};

    for (size_t i = 0; i < sizeof levels / sizeof levels[0]; i++) {
        CLEANUP(free_ptr) char *missing = processor_find_missing(levels[i][1], facts->features);

        if (!missing)
            return levels[i][0];
    }
    return facts->architecture;
}

/* Returns a new object, because its keys are sorted and unique in a digest. */
static json_t *feature_set(const char *features)
{
    CLEANUP(free_ptr) char *copy = text_copy(features);
    json_t *set = json_object();
    char *rest = NULL;

    for (char *name = strtok_r(copy, " ", &rest); name; name = strtok_r(NULL, " ", &rest))
        (void)json_object_set_new(set, name, json_true());
    return set;
}

static const char *short_model(const char *model)
{
    return text_starts_with(model, "NVIDIA ") ? model + strlen("NVIDIA ") : model;
}

struct node_class node_class_of(const struct node_facts *facts)
{
    json_auto_t *parts = json_build("[sIo]", facts->architecture, (json_int_t)facts->page_size,
                                    feature_set(facts->features));
    json_auto_t *models = json_object();
    struct node_class class = {.without_gpus.digest = (uint32_t)digest_json(parts)};
    const char *first = NULL;

    (void)snprintf(class.without_gpus.text, sizeof class.without_gpus.text, "%s",
                   processor_name(facts));
    class.with_gpus = class.without_gpus;
    if (!facts->driver)
        return class;
    for (size_t i = 0; i < facts->model_count; i++) {
        (void)json_object_set_new(models, facts->models[i], json_true());
        if (!first || strcmp(facts->models[i], first) < 0)
            first = facts->models[i];
    }
    (void)json_array_append_new(parts, json_build("[sO]", facts->driver, models));
    class.with_gpus.digest = (uint32_t)digest_json(parts);
    (void)snprintf(class.with_gpus.text, sizeof class.with_gpus.text,
                   "%.26s%s, driver %.12s, %.12s", first ? short_model(first) : "no GPU",
                   json_object_size(models) > 1 ? "+" : "", facts->driver, processor_name(facts));
    return class;
}

/* The flag adds its number of GPUs to the lower bits. */
uint32_t class_digest_with_processors(uint32_t digest, unsigned processors)
{
    return digest + (processors << 16);
}

/* Takes the reference. What is empty counts as missing: servers differ in what they fill in. */
static void add_part(json_t *parts, const char *name, json_t *value)
{
    if (json_is_true(value) || json_is_number(value) || json_string_length(value) ||
        json_array_size(value) || json_object_size(value))
        (void)json_object_set(parts, name, value);
    json_decref(value);
}

/* Returns a new object with these members. The list ends with NULL. */
static json_t *select_members(const json_t *object, const char *const *names)
{
    json_t *parts = json_object();

    for (; *names; names++)
        add_part(parts, *names, json_incref(json_object_get(object, *names)));
    return parts;
}

static bool is_variable_exempt(const json_t *pod, const json_t *variable)
{
    const char *name = json_member_text(variable, "name");

    if ((variable_is_own(name) && !variable_shapes_snapshot(name)) ||
        variable_is_of_controller(pod, name) ||
        name_may_differ(kube_annotation(pod, ANNOTATION_MAY_DIFFER), name))
        return true;
    return text_equal(name, VARIABLE_NVLS) && text_equal(kube_text(variable, "value"), "0");
}

static json_t *describe_program(const json_t *pod, const json_t *container)
{
    static const char *const names[] = {"image", "command", "args", "workingDir", "envFrom", NULL};
    json_t *parts = select_members(container, names), *variables = json_array(), *variable;
    size_t i;

    json_array_foreach(json_object_get(container, "env"), i, variable)
    {
        if (!is_variable_exempt(pod, variable))
            (void)json_array_append(variables, variable);
    }
    add_part(parts, "env", variables);
    return parts;
}

/* Without its name, which Kubernetes or a webhook may have generated. */
static json_t *describe_mount(const json_t *pod, const json_t *mount)
{
    static const char *const names[] = {"subPath", "subPathExpr", "readOnly", NULL};
    const char *name = json_member_text(mount, "name");
    json_t *parts = select_members(mount, names);
    json_t *volume = json_deep_copy(kube_find(kube_get(pod, "spec", "volumes"), "name", name));
    CLEANUP(free_ptr) char *replica_claim = text_format("%s-%s", name, kube_name(pod));

    (void)json_object_del(volume, "name");
    /* That is how a StatefulSet names the claims of a replica. */
    if (text_equal(kube_text(volume, "persistentVolumeClaim", "claimName"), replica_claim))
        (void)json_object_del(json_object_get(volume, "persistentVolumeClaim"), "claimName");
    add_part(parts, "volume", volume);
    return parts;
}

static bool is_mount_exempt(const json_t *mount)
{
    const char *path = json_member_text(mount, "mountPath");

    return text_equal(path, CONTROL_DIRECTORY) || text_equal(path, ENTRYPOINT_DIRECTORY) ||
           text_equal(path, "/var/run/secrets/kubernetes.io/serviceaccount") ||
           text_equal(json_member_text(mount, "name"), "checkpoint-storage");
}

/* Adds the init containers that can write to the volume of a mount. */
static void add_writers(json_t *writers, const json_t *pod, const json_t *mount)
{
    json_t *one;
    size_t i;

    json_array_foreach(kube_get(pod, "spec", "initContainers"), i, one)
    {
        const json_t *own = kube_find(json_object_get(one, "volumeMounts"), "name",
                                      json_member_text(mount, "name"));

        if (own && !json_is_true(json_object_get(own, "readOnly")))
            add_part(writers, json_member_text(one, "name"), describe_program(pod, one));
    }
}

static void add_volumes(json_t *parts, const json_t *pod, const json_t *container)
{
    json_t *mounts = json_object(), *writers = json_object(), *mount;
    size_t i;

    json_array_foreach(json_object_get(container, "volumeMounts"), i, mount)
    {
        if (is_mount_exempt(mount))
            continue;
        add_part(mounts, json_member_text(mount, "mountPath"), describe_mount(pod, mount));
        add_writers(writers, pod, mount);
    }
    add_part(parts, "mounts", mounts);
    add_part(parts, "initContainers", writers);
}

/* Resources with a domain, and claims. Processors and memory can be resized in a running pod. */
static json_t *describe_devices(const json_t *pod, const json_t *container)
{
    json_t *devices = json_object(), *amount;
    const char *name;

    json_object_foreach(kube_get(container, "resources", "limits"), name, amount)
    {
        if (strchr(name, '/'))
            (void)json_object_set(devices, name, amount);
    }
    if (json_array_size(kube_get(container, "resources", "claims")) > 0)
        add_part(devices, "claims",
                 json_build("[OO?]", kube_get(container, "resources", "claims"),
                            kube_get(pod, "spec", "resourceClaims")));
    return devices;
}

/* `owner`: a container, or the spec of a pod. The API server writes "2" or "1500m". 0: none. */
static unsigned read_processor_limit(const json_t *owner)
{
    const char *text = kube_text(owner, "resources", "limits", "cpu"), *unit;
    double count;

    if (!text || decimal_parse(text, &count, &unit) < 0 || (*unit && !text_equal(unit, "m")))
        return 0;
    count /= *unit ? 1000 : 1;
    return count > UINT16_MAX ? 0 : (unsigned)count + (count > (unsigned)count);
}

/* 0 stands for no limit. */
static unsigned lower_processor_limit(unsigned a, unsigned b)
{
    return a == 0 || (b > 0 && b < a) ? b : a;
}

/* A container can also get GPUs without asking the scheduler. */
static bool may_get_gpus(const json_t *pod, const json_t *container, const json_t *devices)
{
    return json_object_size(devices) > 0 || kube_text(pod, "spec", "runtimeClassName") ||
           kube_find(json_object_get(container, "env"), "name", "NVIDIA_VISIBLE_DEVICES") ||
           json_is_true(kube_get(container, "securityContext", "privileged"));
}

/* The service account counts, because a program keeps the credentials that it has got with it. */
static json_t *describe_pod(const json_t *pod)
{
    static const char *const names[] = {
        "securityContext", "serviceAccountName",    "runtimeClassName", "hostNetwork",
        "hostIPC",         "shareProcessNamespace", "hostPID",          NULL};
    json_t *parts = select_members(json_object_get(pod, "spec"), names);
    const char *engine = kube_annotation(pod, ANNOTATION_ENGINE);
    const char *profile = kube_annotation(pod, ANNOTATION_PROFILE);
    const char *model = kube_annotation(pod, ANNOTATION_MODEL);

    add_part(parts, "userNamespace",
             json_boolean(json_is_false(kube_get(pod, "spec", "hostUsers"))));
    add_part(parts, "engine", json_string(engine ? engine : "auto"));
    add_part(parts, "profile", json_string(profile ? profile : ""));
    add_part(parts, "model", json_string(model ? model : ""));
    add_part(parts, "reconnects",
             json_boolean(text_equal(kube_annotation(pod, ANNOTATION_RECONNECTS), "true")));
    return parts;
}

/* Returns a copy without what shaping has added, which differs between releases of Stasis. */
static json_t *copy_unshaped(const json_t *pod)
{
    json_t *spec = json_deep_copy(json_object_get(pod, "spec"));
    json_t *security = json_object_get(spec, "securityContext");

    start_undo(spec);
    if (text_equal(kube_text(security, "seccompProfile", "localhostProfile"), SECCOMP_PROFILE))
        (void)json_object_del(security, "seccompProfile");
    return json_build("{sO* so*}", "metadata", json_object_get(pod, "metadata"), "spec", spec);
}

struct auto_template auto_template_of(const json_t *shaped, const char *name)
{
    static const char *const names[] = {"securityContext", "stdin", "tty", NULL};
    json_auto_t *pod = copy_unshaped(shaped);
    const json_t *container = kube_find(kube_get(pod, "spec", "containers"), "name", name);
    json_auto_t *parts = select_members(container, names);
    json_auto_t *devices = describe_devices(pod, container);

    add_part(parts, "program", describe_program(pod, container));
    add_part(parts, "devices", json_incref(devices));
    add_part(parts, "pod", describe_pod(pod));
    add_volumes(parts, pod, container);
    return (struct auto_template){
        digest_json(parts), may_get_gpus(pod, container, devices),
        lower_processor_limit(read_processor_limit(container),
                              read_processor_limit(json_object_get(pod, "spec")))};
}

static struct auto_report identify_template(const struct auto_template *template,
                                            const struct node_class *node_class, bool by_processors)
{
    const struct class_name *name =
        template->may_use_gpus ? &node_class->with_gpus : &node_class->without_gpus;
    struct auto_report report = {
        .processors = lower_processor_limit(template->processors, node_class->processors)};
    CLEANUP(free_ptr) char *text = text_format("%.52s, %u CPUs", name->text, report.processors);

    (void)snprintf(
        report.id, sizeof report.id, "auto-%012" PRIx64 "-%08" PRIx32, template->digest >> 16,
        class_digest_with_processors(name->digest, by_processors ? report.processors : 0));
    auto_copy_text(report.node_class, sizeof report.node_class, by_processors ? text : name->text);
    return report;
}

struct auto_report auto_identify(const struct auto_template *template,
                                 const struct node_class *node_class)
{
    return identify_template(template, node_class, false);
}

struct auto_report auto_identify_by_processors(const struct auto_template *template,
                                               const struct node_class *node_class)
{
    return identify_template(template, node_class, true);
}
