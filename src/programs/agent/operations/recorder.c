/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/recorder.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "host/reads/recorder.h"
#include "kube/client/object.h"
#include "kube/pods/exempt-variables.h"

/* The template stands for the image and for ConfigMaps. A volume in memory has a Secret, which the
 * template has, too, or the tokens and certificates of one pod. */
static bool is_watched_volume(const struct mount *mount, const void *context)
{
    const struct operation *operation = context;

    return !text_equal(mount->point, "/") && !text_equal(mount->type, "tmpfs") &&
           !strstr(mount->root, "/kubernetes.io~configmap/") &&
           !text_equal(mount->point, operation->order->control) &&
           !text_equal(mount->point, ENTRYPOINT_DIRECTORY) &&
           !text_equal(mount->point, NOTICE_DIRECTORY);
}

static bool may_path_differ(const char *path, const void *context)
{
    const struct operation *operation = context;

    return name_may_differ(kube_annotation(operation->pod, ANNOTATION_MAY_DIFFER), path);
}

void source_recorder_init(struct source_recorder *recorder, struct operation *operation)
{
    *recorder = (struct source_recorder){
        .operation = operation,
        .leaf = LEAF_INIT,
        .source = {.socket_file = -1, .may_differ = may_path_differ, .context = operation}};
    operation->reads = &recorder->source;
}

void source_recorder_start(struct source_recorder *recorder)
{
    const struct operation *operation = recorder->operation;
    const char *directory = operation->settings->state_directory;
    CLEANUP(free_ptr) char *name = file_temporary_name(RECORDER_SOCKET);
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, name);

    recorder->leaf = recorder_start(&(struct recorder_plan){.directory = directory,
                                                            .name = name,
                                                            .life = LEAF_DIES_WITH_PARENT,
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
    leaf_abandon(&recorder->leaf);
}
