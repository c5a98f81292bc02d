/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/container-choice.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/command-line.h"
#include "host/engine/profile.h"
#include "kube/client/object.h"
#include "kube/pods/template.h"

bool container_asks_for_gpus(const json_t *container)
{
    static const char *const kinds[] = {"limits", "requests"};
    json_t *resources = json_object_get(container, "resources"), *amount;
    const char *name;

    for (size_t i = 0; i < 2; i++) {
        json_object_foreach(json_object_get(resources, kinds[i]), name, amount)
        {
            if (text_starts_with(name, "nvidia.com/"))
                return true;
        }
    }
    return json_array_size(json_object_get(resources, "claims")) > 0;
}

/* The images of some engines start them, so a pod needs no command that would show it. */
static bool image_starts_engine(const char *image)
{
    const char *slash = strrchr(image, '/');
    CLEANUP(free_ptr) char *name = text_copy(slash ? slash + 1 : image);
    json_auto_t *patterns = engine_patterns("images");

    name[strcspn(name, ":@")] = 0;
    for (size_t i = 0; i < json_array_size(patterns); i++) {
        if (fnmatch(json_string_value(json_array_get(patterns, i)), name, 0) == 0)
            return true;
    }
    return false;
}

static bool container_runs_engine(const json_t *container, const json_t *patterns)
{
    json_auto_t *commands = json_build("[o]", template_command(container));
    json_auto_t *arguments = command_line_find(commands, patterns);

    return arguments || (json_array_size(json_object_get(container, "command")) == 0 &&
                         image_starts_engine(json_member_text(container, "image")));
}

/* These meshes can put their container first. */
static bool container_is_mesh_proxy(const json_t *container)
{
    const char *name = json_member_text(container, "name");

    return text_equal(name, "linkerd-proxy") || text_equal(name, "istio-proxy");
}

const char *pod_default_container(const json_t *pod)
{
    const json_t *containers = kube_get(pod, "spec", "containers"), *container;
    json_auto_t *patterns = NULL;
    size_t i;

    if (kube_find(containers, "name", "main"))
        return "main";
    patterns = engine_patterns("commands");
    json_array_foreach(containers, i, container)
    {
        if (container_asks_for_gpus(container) || container_runs_engine(container, patterns))
            return json_member_text(container, "name");
    }
    container = json_array_get(containers, 0);
    if (container_is_mesh_proxy(container) && json_array_size(containers) > 1)
        container = json_array_get(containers, 1);
    return json_member_text(container, "name");
}
