/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "kube/client/object.h"
#include "kube/client/yaml-tree.h"
#include "kube/pods/checkpoint.h"
#include "kube/pods/pod-manifest.h"
#include "kube/pods/restore.h"
#include "programs/snapshotctl/cluster/cluster.h"
#include "programs/snapshotctl/cluster/start.h"
#include "programs/snapshotctl/output.h"

/* Prints the objects as one document that `kubectl apply` accepts. */
static void print_objects(const struct invocation *invocation, json_t *objects)
{
    size_t i;
    json_t *object;

    if (invocation->json) {
        print_json_object(stdout, json_array_size(objects) == 1
                                      ? json_incref(json_array_get(objects, 0))
                                      : json_build("{ss ss sO}", "apiVersion", "v1", "kind", "List",
                                                   "items", objects));
        return;
    }
    json_array_foreach(objects, i, object)
    {
        CLEANUP(free_ptr) char *text = yaml_write(object);

        (void)printf("%s%s", i ? "---\n" : "", text);
    }
}

/* Prints the Job that `checkpoint` would create, with its default time limit. */
static int print_checkpoint_job(const struct invocation *invocation, const json_t *objects,
                                const struct pod_shape *shape, struct error *error)
{
    json_auto_t *pod = NULL, *job = NULL, *all = NULL;
    struct pod_checkpoint checkpoint = {.id = shape->id,
                                        .container =
                                            shape->containers ? shape->containers[0] : NULL,
                                        .seccomp_profile = cluster_seccomp(invocation),
                                        .assigns_users = option_flag(invocation, "openshift"),
                                        .gpu_library_image = option_text(invocation, "gpu-library"),
                                        .readiness = cluster_readiness(invocation),
                                        .timeout_sec = POD_CHECKPOINT_SEC};
    int r = pod_manifest_take(objects, &pod, error);

    if (r == 0 && shape->containers && shape->containers[1])
        r = error_set(error, "usage", 0,
                      "Only one container of a pod can be saved; --containers names several");
    if (r < 0)
        return r;
    cluster_choose_seccomp(invocation, pod);
    checkpoint.pod = pod;
    job = pod_checkpoint_job(&checkpoint, error);
    if (!job)
        return -EINVAL;
    all = json_build("[O]", job);
    print_objects(invocation, all);
    return 0;
}

/* Replaces a pod by a new one without the fields that an API server has added. */
static int shape_single_pod(json_t *object, const struct pod_shape *shape, enum pod_start start,
                            struct error *error)
{
    json_auto_t *objects = json_build("[O]", object), *pod = NULL;
    int r = pod_manifest_take(objects, &pod, error);

    if (r == 0)
        r = pod_restore_shape(pod, shape, start, error);
    if (r < 0)
        return r;
    (void)json_object_clear(object);
    return json_object_update(object, pod);
}

static int print_shaped_manifest(const struct invocation *invocation, json_t *objects,
                                 struct pod_shape shape, struct error *error)
{
    CLEANUP(free_ptr) char *image = NULL;
    enum pod_start start;
    json_t *object, *template;
    int r = pod_manifest_find(objects, &object, error);

    if (r < 0)
        return r;
    template = pod_manifest_template(object);
    r = start_choose(invocation, kube_namespace(object), template, &shape, &start, &image, error);
    if (r < 0)
        return r;
    if (template == object)
        r = shape_single_pod(object, &shape, start, error);
    else
        r = pod_shape_target(template, &shape, start, error);
    if (r == 0)
        print_objects(invocation, objects);
    return r;
}

int command_shape(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_names) char **containers = NULL;
    struct pod_shape shape = {0};
    json_auto_t *objects = NULL;
    int r = cluster_read_id(invocation, &shape.id, error);

    if (r == 0)
        r = cluster_read_containers(invocation, &containers, error);
    if (r == 0)
        r = pod_manifest_read(option_text(invocation, "manifest"), &objects, error);
    if (r < 0)
        return r;
    shape.containers = (const char *const *)containers;
    return option_flag(invocation, "source")
               ? print_checkpoint_job(invocation, objects, &shape, error)
               : print_shaped_manifest(invocation, objects, shape, error);
}
