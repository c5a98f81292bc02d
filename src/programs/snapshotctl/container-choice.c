/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/container-choice.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "host/container/runtime.h"
#include "programs/snapshotctl/container-engine.h"

enum { ID_PREFIX_MINIMUM = 6 };

/* Not every command has all of these options. */
static bool is_option_given(const struct invocation *invocation, const char *name)
{
    return option_find(invocation->command->options, name, strlen(name)) &&
           option_given(invocation, name);
}

bool container_is_chosen(const struct invocation *invocation)
{
    return is_option_given(invocation, "container") ||
           is_option_given(invocation, "container-pid") || is_option_given(invocation, "here");
}

/* Adds the image and what happens at the container's end. The OCI runtime knows neither. */
static void add_engine_facts(struct container *container, struct engine_container *known)
{
    if (!container->image)
        container->image = STEAL_PTR(known->image);
    if (!container->image_id)
        container->image_id = STEAL_PTR(known->image_id);
    container->removed_at_end |= known->removed_at_end;
    container->restarted_at_end |= known->restarted_at_end;
}

/* Frozen processes can't run the code by which they are saved, and neither could restored ones. */
static int refuse_paused(const char *name, struct error *error)
{
    (void)error_set(error, "container-paused", 0, "The container '%s' is paused", name);
    return -EBUSY;
}

/* Finds the container that Docker or podman knows as `name`. Returns 1 if there is one. */
static int find_by_engine(const char *name, const char *state_directory, struct container *ret,
                          struct error *error)
{
    CLEANUP(engine_container_done) struct engine_container known = ENGINE_CONTAINER_INIT;
    int r = container_engine_find(name, &known, error);

    if (r <= 0)
        return r;
    if (known.paused)
        return refuse_paused(known.name, error);
    if (!known.running) {
        (void)error_set(error, "container-not-running", 0, "The container '%s' is not running",
                        known.name);
        return -ESRCH;
    }
    r = container_find(NULL, state_directory ? state_directory : known.state, known.id, ret, error);
    if (r < 0)
        return r;
    if (!ret->name) /* it becomes the default name of a snapshot */
        ret->name = STEAL_PTR(known.name);
    add_engine_facts(ret, &known);
    return 1;
}

/*
 * `name` can be the name of a container, its id, or the beginning of its id. A name has priority
 * over the beginning of an id, as for the engines themselves: "db" must not select a container
 * whose id merely begins with these letters, because a checkpoint ends the container. So the
 * engines are asked unless `name` is a complete id, or the user has selected a runtime.
 */
static int find_container(const struct invocation *invocation, const char *name,
                          struct container *ret, struct error *error)
{
    const char *endpoint = option_text(invocation, "runtime");
    const char *state_directory = option_text(invocation, "runtime-state");
    CLEANUP(container_done) struct container found = CONTAINER_INIT;
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    int r = container_find(endpoint, state_directory, name, &found, &problem), by_engine = 0;

    if (!endpoint && (r < 0 || !text_equal(found.id, name)) && r != -EINTR) {
        CLEANUP(container_done) struct container named = CONTAINER_INIT;

        by_engine = find_by_engine(name, state_directory, &named, error);
        if (by_engine < 0)
            return by_engine;
        if (by_engine) {
            container_done(&found);
            found = named;
            named = CONTAINER_INIT;
        }
    }
    if (r < 0 && !by_engine) {
        error_move(error, &problem);
        return r;
    }
    /* An engine that fails looks like one that does not know the name. */
    if (!by_engine && !endpoint && strlen(name) < ID_PREFIX_MINIMUM &&
        !text_equal(found.id, name) && !text_equal(found.name, name) &&
        text_starts_with(found.id, name))
        return error_set(
            error, "container-missing", 0,
            "There is no container \"%s\"; for the id %.12s, give at least %d characters", name,
            found.id, ID_PREFIX_MINIMUM);
    *ret = found;
    found = CONTAINER_INIT;
    return 0;
}

/* Asks Docker or podman what they do when the container ends, if it is one of theirs.
 * find_container() does not ask about a complete id. */
static void ask_about_end(struct container *container)
{
    CLEANUP(engine_container_done) struct engine_container known = ENGINE_CONTAINER_INIT;
    const char *manager =
        json_string_value(json_object_get(container->annotations, "io.container.manager"));
    bool docker = container->bundle && strstr(container->bundle, "/moby/");

    if ((docker || text_equal(manager, "libpod")) &&
        container_engine_find(container->id, &known, NULL) > 0)
        add_engine_facts(container, &known);
}

int container_choice_find(const struct invocation *invocation, bool ends,
                          struct container_choice *ret_choice, struct error *error)
{
    const char *name = option_text(invocation, "container");
    CLEANUP(container_done) struct container container = CONTAINER_INIT;
    int r;

    if (!name) {
        *ret_choice =
            (struct container_choice){.pid = (pid_t)option_number(invocation, "container-pid")};
        return 0;
    }
    r = find_container(invocation, name, &container, error);
    if (r < 0)
        return r;
    if (container.state == CONTAINER_PAUSED)
        return refuse_paused(name, error);
    if (ends)
        ask_about_end(&container);
    *ret_choice = (struct container_choice){.pid = container.pid,
                                            .facts = container_facts(&container),
                                            .removed_at_end = container.removed_at_end,
                                            .restarted_at_end = container.restarted_at_end};
    return 0;
}

const char *container_choice_id(const struct container_choice *choice)
{
    const char *name = json_string_value(json_object_get(choice->facts, "name"));

    if (!name || snapshot_id_check(name, NULL) < 0)
        name = json_string_value(json_object_get(choice->facts, "id"));
    return name && snapshot_id_check(name, NULL) == 0 ? name : NULL;
}

void container_choice_done(struct container_choice *choice)
{
    json_decref(choice->facts);
    free(choice->service);
    *choice = (struct container_choice){0};
}
