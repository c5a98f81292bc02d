/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/cluster/cluster.h"

#include <ctype.h>
#include <errno.h>
#include <float.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "base/yaml/yaml-write.h"
#include "kube/client/config.h"
#include "kube/client/object.h"
#include "kube/pods/engine.h"
#include "kube/pods/models.h"
#include "kube/pods/pod-manifest.h"
#include "kube/pods/references.h"
#include "kube/pods/storage.h"
#include "kube/pods/workload-choice.h"
#include "programs/snapshotctl/cluster/agents.h"
#include "programs/snapshotctl/engine-choice.h"
#include "programs/snapshotctl/output.h"

enum { LABEL_MAXIMUM = 63, CONTAINERS_MAXIMUM = 64 };

static int open_context(const char *context, const char *namespace, struct cluster *ret,
                        struct error *error)
{
    struct cluster cluster = {0};
    struct kube_config *config;
    int r = kube_config_of_user(context, &config, error);

    if (r < 0)
        return r;
    cluster.namespace = text_copy(namespace ? namespace : "");
    cluster.context_namespace = text_copy(config->namespace);
    r = loop_new(NULL, &cluster.loop, error);
    if (r < 0)
        kube_config_free(config);
    else
        r = kube_client_new(cluster.loop, config, &cluster.client, error);
    if (r < 0)
        cluster_done(&cluster);
    else
        *ret = cluster;
    return r;
}

int cluster_open(const struct invocation *invocation, struct cluster *ret, struct error *error)
{
    return open_context(option_text(invocation, "kube-context"),
                        option_text(invocation, "namespace"), ret, error);
}

const char *cluster_namespace(const struct cluster *cluster)
{
    return *cluster->namespace ? cluster->namespace : cluster->context_namespace;
}

void cluster_done(struct cluster *cluster)
{
    kube_client_free(cluster->client);
    if (cluster->loop)
        loop_free(cluster->loop);
    free(cluster->namespace);
    free(cluster->context_namespace);
    *cluster = (struct cluster){0};
}

void cluster_set_namespace(const struct cluster *cluster, json_t *pod)
{
    const char *namespace = !*cluster->namespace && *kube_namespace(pod)
                                ? kube_namespace(pod)
                                : cluster_namespace(cluster);

    (void)json_object_set_new(json_object_get(pod, "metadata"), "namespace",
                              json_string(namespace));
}

int cluster_read_manifest(const struct invocation *invocation, json_t **ret_objects,
                          json_t **ret_workload, struct error *error)
{
    json_auto_t *objects = NULL;
    int r = pod_manifest_read(option_text(invocation, "manifest"), &objects, error);

    if (r == 0)
        r = workload_choose(objects, option_text(invocation, "workload"), ret_workload, error);
    if (r == 0)
        *ret_objects = STEAL_PTR(objects);
    return r;
}

int cluster_read_pod(const struct invocation *invocation, json_t **ret_objects, json_t **ret_pod,
                     struct error *error)
{
    json_auto_t *objects = NULL;
    json_t *workload = NULL;
    int r = cluster_read_manifest(invocation, &objects, &workload, error);

    if (r == 0)
        r = pod_manifest_take(workload, ret_pod, error);
    if (r < 0)
        return r;
    pod_manifest_quote_quantities(*ret_pod);
    if (ret_objects)
        *ret_objects = STEAL_PTR(objects);
    return 0;
}

int cluster_read_id(const struct invocation *invocation, const char **ret_id, struct error *error)
{
    const char *id = option_text(invocation, "checkpoint-id");
    size_t length = id ? strlen(id) : 0;

    if (id && (length > LABEL_MAXIMUM || !isalnum((unsigned char)id[length - 1])))
        return error_set(
            error, "usage", 0,
            "--checkpoint-id '%s' is invalid: it may have at most %d characters and must end "
            "with a letter or a digit",
            id, LABEL_MAXIMUM);
    *ret_id = id;
    return 0;
}

static bool is_name_in_list(char *const *names, const char *name)
{
    for (; *names; names++) {
        if (text_equal(*names, name))
            return true;
    }
    return false;
}

int cluster_read_containers(const struct invocation *invocation, char ***ret_names,
                            struct error *error)
{
    const char *text = option_text(invocation, "containers");
    CLEANUP(free_ptr) char *copy = text_copy(text ? text : "");
    char **names = allocate((CONTAINERS_MAXIMUM + 1) * sizeof *names), *rest = copy, *name;
    size_t count = 0;

    while (text && (name = strsep(&rest, ","))) {
        name += strspn(name, " ");
        name[strcspn(name, " ")] = 0;
        if (!*name || is_name_in_list(names, name) || count == CONTAINERS_MAXIMUM) {
            setting_list_free(names);
            return error_set(error, "usage", 0,
                             "--containers '%s' is not a list of different names", text);
        }
        names[count++] = text_copy(name);
    }
    if (count == 0)
        free(STEAL_PTR(names));
    *ret_names = names;
    return 0;
}

int cluster_read_references(const char *namespace, json_t **ret_ids, struct error *error)
{
    CLEANUP(cluster_done) struct cluster cluster = {0};
    int r;

    if (!namespace) {
        *ret_ids = json_object();
        return 0;
    }
    r = open_context(NULL, namespace, &cluster, error);
    return r < 0 ? r : references_read(cluster.client, namespace, ret_ids, error);
}

const char *cluster_seccomp(const struct invocation *invocation)
{
    const char *profile = option_text(invocation, "seccomp");

    if (option_flag(invocation, "openshift") && !option_given(invocation, "seccomp"))
        return NULL; /* restricted-v2 allows no profile of the node */
    return text_equal(profile, "none") ? NULL : profile;
}

void cluster_choose_seccomp(const struct invocation *invocation, json_t *pod)
{
    json_t *security = kube_get(pod, "spec", "securityContext");

    if (!cluster_seccomp(invocation) || !json_object_get(security, "seccompProfile") ||
        text_equal(kube_text(security, "seccompProfile", "localhostProfile"),
                   cluster_seccomp(invocation)))
        return;
    if (option_given(invocation, "seccomp"))
        (void)json_object_del(security, "seccompProfile");
    else if (text_equal(kube_text(security, "seccompProfile", "type"), "Unconfined"))
        reporter_note(invocation->reporter,
                      "The pod keeps its own seccomp profile, which allows io_uring. Programs that "
                      "use it can't be saved");
}

/* Leaves `ret_text` alone without --model, which only the commands for a source have. */
static int read_model_option(const struct invocation *invocation, char **ret_text,
                             struct error *error)
{
    const char *const *paths;
    size_t count = 0;

    if (!option_find(invocation->command->options, "model", strlen("model")))
        return 0;
    paths = option_texts(invocation, "model", &count);
    return count ? pod_models_format(paths, count, ret_text, error) : 0;
}

int cluster_read_engine(const struct invocation *invocation, json_t **ret_annotations,
                        struct error *error)
{
    struct engine_choice choice = {0};
    CLEANUP(free_ptr) char *text = NULL, *models = NULL;
    json_auto_t *profile = NULL;
    int r = engine_choice_read(invocation, &choice, &profile, error);

    if (r == 0)
        r = read_model_option(invocation, &models, error);
    if (r < 0)
        return r;
    text = profile ? json_dumps(profile, JSON_COMPACT | JSON_REAL_PRECISION(15)) : NULL;
    *ret_annotations = json_build("{ss* ss* ss*}", ANNOTATION_ENGINE, choice.name,
                                  ANNOTATION_PROFILE, text, ANNOTATION_MODEL, models);
    return 0;
}

void cluster_annotate(json_t *pod, json_t *annotations)
{
    if (json_object_size(annotations) > 0)
        (void)json_object_update(
            kube_member(kube_member(pod, "metadata", json_object), "annotations", json_object),
            annotations);
}

int cluster_choose_engine(const struct invocation *invocation, json_t *pod, struct error *error)
{
    CLEANUP(pod_models_done) struct pod_models models = {0};
    json_auto_t *annotations = NULL;
    int r = cluster_read_engine(invocation, &annotations, error);

    if (r < 0)
        return r;
    cluster_annotate(pod, annotations);
    return pod_models_parse(kube_annotation(pod, ANNOTATION_MODEL), &models, error);
}

int cluster_readiness(const struct invocation *invocation, json_t *pod,
                      enum pod_readiness *ret_readiness, struct error *error)
{
    const char *chosen = option_text(invocation, "ready-by");

    if (!chosen)
        chosen = pod_has_hooks(pod) ? "hooks" : "file";
    if (text_equal(chosen, "hooks") && !pod_has_hooks(pod))
        return error_set(error, "usage", 0, "--ready-by hooks needs --engine or --profile");
    /* The manifest may be that of an earlier source. */
    (void)json_object_del(kube_get(pod, "metadata", "annotations"), ANNOTATION_READY_BY);
    *ret_readiness = text_equal(chosen, "hooks")   ? POD_READY_BY_HOOKS
                     : text_equal(chosen, "probe") ? POD_READY_BY_PROBE
                                                   : POD_READY_BY_FILE;
    return 0;
}

char *cluster_location(const struct cluster *cluster, const json_t *pod, const char *id)
{
    const char *base = kube_text(pod, "metadata", "annotations", ANNOTATION_STORAGE_PATH);
    CLEANUP(agents_done) struct agents agents = {0};

    if (agents_find(cluster->client, kube_namespace(pod), &agents, NULL) == 0) {
        const struct agent *agent = &agents.agents[0];

        if (!base || !*base || (agent->store && storage_type_of(agent->store) != STORAGE_PVC))
            base = agent->store ? agent->store : agent->pod_store;
    }
    return text_format("%s/%s", base && *base ? base : STORAGE_DIRECTORY, id);
}

void cluster_print(const struct invocation *invocation, json_t *result)
{
    const char *key;
    json_t *value;

    if (invocation->json) {
        print_json_object(stdout, result);
        return;
    }
    json_object_foreach(result, key, value)
    {
        (void)printf("%s=", key);
        print_safe(stdout, json_string_value(value));
        (void)putchar('\n');
    }
    json_decref(result);
}

/* The number of digits with which all fractions of a tree keep their values, at least `digits`.
 * With more, 0.1 would be printed as 0.10000000000000001. */
static int needed_digits(json_t *tree, int digits)
{
    const char *key;
    json_t *member;
    size_t i;

    for (; json_is_real(tree) && digits < DBL_DECIMAL_DIG; digits++) {
        CLEANUP(free_ptr) char *text = text_format("%.*g", digits, json_real_value(tree));

        if (strtod(text, NULL) == json_real_value(tree))
            break;
    }
    json_array_foreach(tree, i, member) digits = needed_digits(member, digits);
    json_object_foreach(tree, key, member) digits = needed_digits(member, digits);
    return digits;
}

static void print_objects_as_json(json_t *objects)
{
    json_auto_t *whole =
        json_array_size(objects) == 1
            ? json_incref(json_array_get(objects, 0))
            : json_build("{ss ss sO}", "apiVersion", "v1", "kind", "List", "items", objects);
    size_t digits = (size_t)needed_digits(whole, DBL_DIG);

    (void)json_dumpf(whole, stdout,
                     JSON_INDENT(2) | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(digits));
    (void)putchar('\n');
}

void cluster_print_objects(const struct invocation *invocation, json_t *objects)
{
    size_t i;
    json_t *object;

    if (invocation->json) {
        print_objects_as_json(objects);
        return;
    }
    json_array_foreach(objects, i, object)
    {
        (void)fputs(i ? "---\n" : "", stdout);
        yaml_write(object, stdout);
    }
}
