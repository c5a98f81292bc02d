/* SPDX-License-Identifier: Apache-2.0 */
/* The container structure, and the choice of one container from a list. */
#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/container/record.h"
#include "host/container/runtime.h"
#include "host/container/search.h"

enum { LISTED_MAXIMUM = 10 }; /* containers that an error message lists */

void container_done(struct container *container)
{
    char *const texts[] = {container->id,
                           container->name,
                           container->image,
                           container->image_digest,
                           container->image_id,
                           container->pod_name,
                           container->pod_namespace,
                           container->pod_uid,
                           container->sandbox_id,
                           container->runtime,
                           container->bundle};

    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++)
        free(texts[i]);
    for (size_t i = 0; container->pod_addresses && container->pod_addresses[i]; i++)
        free(container->pod_addresses[i]);
    free(container->pod_addresses);
    json_decref(container->labels);
    json_decref(container->annotations);
    json_decref(container->spec);
    *container = CONTAINER_INIT;
}

void container_move(struct container *to, struct container *from)
{
    *to = *from;
    *from = CONTAINER_INIT;
}

void container_list_done(struct container_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        container_done(&list->containers[i]);
    free(list->containers);
    *list = CONTAINER_LIST_INIT;
}

const char *container_state_name(enum container_state state)
{
    static const char *const names[] = {
        [CONTAINER_CREATED] = "created", [CONTAINER_RUNNING] = "running",
        [CONTAINER_PAUSED] = "paused",   [CONTAINER_EXITED] = "exited",
        [CONTAINER_UNKNOWN] = "unknown",
    };

    return names[state];
}

enum match { MATCH_ID, MATCH_NAME, MATCH_NAME_OF_ENDED, MATCH_BEGINNING };

static bool has_name(const struct container *container, const char *text)
{
    CLEANUP(free_ptr) char *qualified = NULL;

    if (text_equal(container->name, text))
        return true;
    if (!container->name || !container->pod_name || !container->pod_namespace)
        return false;
    qualified =
        text_format("%s/%s/%s", container->pod_namespace, container->pod_name, container->name);
    return text_equal(qualified, text);
}

static bool container_matches(const struct container *container, const char *text, enum match how)
{
    bool running = container->state == CONTAINER_RUNNING || container->state == CONTAINER_PAUSED;

    switch (how) {
    case MATCH_ID:
        return text_equal(container->id, text);
    case MATCH_NAME:
        return running && has_name(container, text);
    case MATCH_NAME_OF_ENDED:
        return !running && has_name(container, text);
    default:
        return text_starts_with(container->id, text);
    }
}

static int ambiguous_container_error(const struct container_list *list, const char *text,
                                     enum match how, struct error *error)
{
    CLEANUP(buffer_done) struct buffer names = SEARCHED_INIT;
    size_t listed = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct container *one = &list->containers[i];

        if (!container_matches(one, text, how) || listed++ >= LISTED_MAXIMUM)
            continue;
        searched_add(&names, "%s (%s/%s/%s)", one->id,
                     one->pod_namespace ? one->pod_namespace : "?",
                     one->pod_name ? one->pod_name : "?", one->name ? one->name : "?");
    }
    if (listed > LISTED_MAXIMUM)
        searched_add(&names, "and %zu more", listed - LISTED_MAXIMUM);
    (void)error_set(error, "container-ambiguous", 0, "\"%s\" matches several containers: %s", text,
                    names.data ? names.data : "many");
    return -EEXIST;
}

static size_t count_matches(const struct container_list *list, const char *text, enum match how,
                            size_t *ret_last)
{
    size_t count = 0;

    for (size_t i = 0; i < list->count; i++) {
        if (container_matches(&list->containers[i], text, how)) {
            *ret_last = i;
            count++;
        }
    }
    return count;
}

int container_choose(const struct container_list *list, const char *text, const char *where,
                     size_t *ret_index, struct error *error)
{
    static const enum match order[] = {MATCH_ID, MATCH_NAME, MATCH_BEGINNING};
    size_t index = 0;

    for (size_t i = 0; *text && i < sizeof order / sizeof order[0]; i++) {
        size_t count = count_matches(list, text, order[i], &index);

        if (count > 1)
            return ambiguous_container_error(list, text, order[i], error);
        if (count == 1) {
            *ret_index = index;
            return 0;
        }
    }
    /* A restarted container leaves ended ones of the same name behind. They must not make the name
     * ambiguous, so they only serve for a better message. */
    if (count_matches(list, text, MATCH_NAME_OF_ENDED, &index) > 0)
        return record_not_running(&list->containers[index],
                                  "no container of that name has a process", error);
    (void)error_set(error, "container-missing", 0, "%s has no container \"%s\"", where, text);
    return -ENOENT;
}

void searched_add(struct buffer *searched, const char *format, ...)
{
    CLEANUP(free_ptr) char *text = NULL;
    va_list arguments;

    va_start(arguments, format);
    text = text_vformat(format, arguments);
    va_end(arguments);
    /* What doesn't fit is dropped: the text is only for a message. */
    (void)buffer_printf(searched, "%s%s", searched->length ? ", " : "", text);
}

int container_missing_error(const struct buffer *searched, const char *text, struct error *error)
{
    (void)error_set(error, "container-missing", 0, "There is no container \"%s\" (searched: %s)",
                    text, searched->length ? searched->data : "nothing; no runtime was found");
    return -ENOENT;
}

json_t *container_facts(const struct container *container)
{
    json_t *facts =
        json_build("{ss* ss* ss* ss* ss* ss* sO*}", "id", container->id, "name", container->name,
                   "image", container->image, "image_digest", container->image_digest, "image_id",
                   container->image_id, "runtime", container->runtime, "labels", container->labels);

    if (container->pod_name)
        (void)json_object_set_new(facts, "pod",
                                  json_build("{ss* ss* ss*}", "name", container->pod_name,
                                             "namespace", container->pod_namespace, "uid",
                                             container->pod_uid));
    return facts;
}
