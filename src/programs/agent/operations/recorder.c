/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/recorder.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "host/reads/recorder.h"
#include "kube/client/object.h"
#include "kube/pods/exempt-variables.h"

/* A sidecar or a driver puts keys into such a volume, also if it is in memory. */
static bool is_filled_by_others(const struct operation *operation, const struct mount *mount)
{
    const json_t *mounts = kube_get(operation_pod_container(operation), "volumeMounts");

    for (size_t i = 0; i < json_array_size(mounts); i++) {
        const json_t *one = json_array_get(mounts, i);
        const char *path = json_member_text(one, "mountPath");
        const json_t *volume = kube_find(kube_get(operation->pod, "spec", "volumes"), "name",
                                         json_member_text(one, "name"));

        /* In most images, /var/run is a link. */
        if (text_equal(path, mount->point) || (text_starts_with(path, "/var/run/") &&
                                               text_equal(path + strlen("/var"), mount->point)))
            return json_object_get(volume, "emptyDir") || json_object_get(volume, "csi");
    }
    return false;
}

/* The template stands for the image and for ConfigMaps. Other volumes in memory have a Secret,
 * which the template has, too, or the tokens and certificates of one pod. */
static bool is_watched_volume(const struct mount *mount, const void *context)
{
    const struct operation *operation = context;

    return !text_equal(mount->point, "/") &&
           (!text_equal(mount->type, "tmpfs") || is_filled_by_others(operation, mount)) &&
           !strstr(mount->root, "/kubernetes.io~configmap/") &&
           !text_equal(mount->point, operation->order->control) &&
           !text_equal(mount->point, ENTRYPOINT_DIRECTORY) &&
           !text_equal(mount->point, NOTICE_DIRECTORY);
}

void source_recorder_init(struct source_recorder *recorder, struct operation *operation)
{
    *recorder = (struct source_recorder){
        .operation = operation, .leaf = LEAF_INIT, .source = {.socket_file = -1}};
    operation->reads = &recorder->source;
}

void source_recorder_start(struct source_recorder *recorder)
{
    const struct operation *operation = recorder->operation;
    const char *directory = operation->settings->state_directory;
    CLEANUP(free_ptr) char *name = file_temporary_name(RECORDER_SOCKET);
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, name);

    recorder->source.may_differ =
        may_differ_list(kube_annotation(operation->pod, ANNOTATION_MAY_DIFFER));
    recorder->leaf = recorder_start(&(struct recorder_plan){
        .directory = directory,
        .name = name,
        .life = LEAF_DIES_WITH_PARENT,
        .traces_start = true,
        .entered = json_string_value(kube_get(operation->container.spec, "process", "cwd")),
        .watches = is_watched_volume,
        .context = operation});
    recorder_attach(recorder->leaf.socket, operation->container.pid, -1);
    /* The descriptor still leads to the socket, and a killed operation leaves nothing behind. */
    recorder->source.socket_file = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    (void)unlink(path);
}

void source_recorder_done(struct source_recorder *recorder)
{
    recorder->operation->reads = NULL;
    close_fd(&recorder->source.socket_file);
    json_decref(recorder->source.may_differ);
    leaf_abandon(&recorder->leaf);
}
