/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/container-engine.h"

#include <errno.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/workload/user.h"
#include "programs/snapshotctl/program-output.h"

struct engine {
    const char *name, *program;
    const struct workload_user *user; /* NULL: ours */
};

/* The answer of `ENGINE container inspect NAME`, an array with one object. NULL: the engine is not
 * installed, does not work or does not know the container. */
static json_t *inspect_container(const struct engine *engine, const char *name)
{
    /* "--" keeps a name that begins with a dash from being read as an option. */
    const char *const arguments[] = {engine->program, "container", "inspect", "--", name, NULL};
    CLEANUP(free_ptr) char *answer = program_output(arguments, engine->user);

    return answer ? json_loads(answer, 0, NULL) : NULL;
}

static bool parse_engine_answer(const json_t *answer, struct engine_container *ret)
{
    const json_t *object = json_array_get(answer, 0);
    const json_t *image = json_object_get(object, "ImageName"); /* podman */
    const char *id = json_string_value(json_object_get(object, "Id"));
    const char *name = json_string_value(json_object_get(object, "Name"));
    const char *image_id = json_string_value(json_object_get(object, "Image"));
    const json_t *settings = json_object_get(object, "HostConfig");
    const char *restart =
        json_string_value(json_object_get(json_object_get(settings, "RestartPolicy"), "Name"));

    if (!image) /* Docker, where "Image" itself is a digest */
        image = json_object_get(json_object_get(object, "Config"), "Image");
    if (!id || !name)
        return false;
    ret->id = text_copy(id);
    ret->name = text_copy(*name == '/' ? name + 1 : name); /* Docker's names begin with a slash */
    ret->image = text_copy_or_null(json_string_value(image));
    /* Only Docker names the algorithm. */
    ret->image_id =
        text_copy_or_null(image_id && strchr(image_id, ':') ? strchr(image_id, ':') + 1 : image_id);
    ret->running = json_is_true(json_object_get(json_object_get(object, "State"), "Running"));
    ret->paused = json_is_true(json_object_get(json_object_get(object, "State"), "Paused"));
    ret->removed_at_end = json_is_true(json_object_get(settings, "AutoRemove"));
    ret->restarted_at_end = restart && *restart && !text_equal(restart, "no");
    return true;
}

int container_engine_find(const char *name, struct engine_container *ret, struct error *error)
{
    CLEANUP(workload_user_done) struct workload_user user = WORKLOAD_USER_INIT;
    /* Containers of rootless podman are known only to the podman of their user. */
    const char *caller = getenv("SUDO_USER");
    bool has_user = caller && workload_user_find(caller, &user, NULL) == 0;
    const struct engine engines[] = {{"Docker", "docker", NULL},
                                     {"podman", "podman", NULL},
                                     {"podman without root", "podman", &user}};
    const char *finder = NULL;
    struct engine_container found = ENGINE_CONTAINER_INIT;

    for (size_t i = 0; i < (has_user ? 3 : 2); i++) {
        CLEANUP(engine_container_done) struct engine_container container = ENGINE_CONTAINER_INIT;
        json_auto_t *answer = NULL;

        if (found.id && engines[i].user)
            break; /* with sudo, a name means a container of root first */
        answer = inspect_container(&engines[i], name);
        if (!parse_engine_answer(answer, &container))
            continue;
        /* `docker` may be podman under another name. Then both answers are the same. */
        if (found.id && !text_equal(found.id, container.id)) {
            (void)error_set(error, "container-ambiguous", 0,
                            "'%s' is a container of %s (%.12s) and one of %s (%.12s)", name, finder,
                            found.id, engines[i].name, container.id);
            engine_container_done(&found);
            return -EEXIST;
        }
        if (!found.id) {
            container.state = engines[i].user ? user_runtime_directory(&user) : NULL;
            finder = engines[i].name;
            found = container;
            container = ENGINE_CONTAINER_INIT;
        }
    }
    if (!found.id)
        return 0;
    *ret = found;
    return 1;
}

void engine_container_done(struct engine_container *container)
{
    free(container->id);
    free(container->name);
    free(container->image);
    free(container->image_id);
    free(container->state);
    *container = ENGINE_CONTAINER_INIT;
}
