/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/controller/controller.h"

#include <assert.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

struct followed {
    struct kube_controller *controller;
    struct kube_cache *cache;
    struct kube_reflector *reflector;
    void (*changed)(struct kube_controller *controller, const char *key, void *context);
    void *context;
    bool indexed; /* the first index contains the keys */
    bool synced;
};

struct kube_controller {
    struct kube_client *client;
    struct kube_controller_options options;
    struct followed *followed;
    struct kube_queue *queue;
    struct kube_lease *lease;
    bool leads; /* has the lease */
    bool synced;
    void (*resigned)(void *context);
    void *resigned_context;
};

enum { NOT_LEADING_USEC = 100 * 1000 };

static void update_queue(struct kube_controller *controller)
{
    /* With an incomplete cache, `reconcile` would take objects that are not listed yet for
     * deleted. */
    kube_queue_pause(controller->queue, !controller->synced || controller->resigned ||
                                            (controller->options.lease && !controller->leads));
}

static void add_affected_keys(const struct followed *followed, const char *key)
{
    const struct kube_cached *object = kube_cache_find(followed->cache, key);
    const char *concerned;

    for (size_t i = 0; object && (concerned = kube_cached_value(object, 0, i)); i++)
        kube_queue_add(followed->controller->queue, concerned);
}

static void apply_notice(const struct kube_notice *notice, void *context)
{
    struct followed *followed = context;
    CLEANUP(free_ptr) char *key = kube_cache_key(notice->namespace, notice->name);

    if (followed->indexed) {
        /* A change may move an object from one key to another, and then affects both. */
        add_affected_keys(followed, key);
        kube_cache_apply(followed->cache, notice);
        add_affected_keys(followed, key);
    } else {
        kube_cache_apply(followed->cache, notice);
        kube_queue_add(followed->controller->queue, key);
    }
    if (followed->changed)
        followed->changed(followed->controller, key, followed->context);
}

static void source_synced(void *context)
{
    struct followed *followed = context;
    struct kube_controller *controller = followed->controller;
    const struct kube_controller_options *options = &controller->options;

    followed->synced = true;
    for (size_t i = 0; i < options->source_count; i++) {
        if (!controller->followed[i].synced)
            return;
    }
    /* A reflector reports this again after each new list. */
    if (controller->synced)
        return;
    controller->synced = true;
    update_queue(controller);
    if (options->synced)
        options->synced(options->context);
}

static void source_failed(const struct error *error, unsigned retry_msec, void *context)
{
    const struct followed *followed = context;
    const struct kube_controller_options *options = &followed->controller->options;

    if (options->trouble)
        options->trouble(error, retry_msec, options->context);
}

static void follow_source(struct kube_controller *controller, const struct kube_source *source,
                          struct followed *followed)
{
    CLEANUP(free_ptr) char *path = kube_path(source->resource, source->namespace, NULL, NULL);
    const struct kube_reflector_options options = {.path = path,
                                                   .label_selector = source->label_selector,
                                                   .field_selector = source->field_selector,
                                                   .random = controller->options.random,
                                                   .random_context =
                                                       controller->options.random_context,
                                                   .notice = apply_notice,
                                                   .synced = source_synced,
                                                   .trouble = source_failed,
                                                   .context = followed};

    *followed = (struct followed){.controller = controller,
                                  .cache = kube_cache_new(&source->cache),
                                  .changed = source->changed,
                                  .context = source->cache.context,
                                  .indexed = source->cache.index_count > 0};
    followed->reflector = kube_reflector_new(controller->client, &options);
}

static void lease_acquired(void *context)
{
    struct kube_controller *controller = context;

    controller->leads = true;
    update_queue(controller);
}

static void lease_lost(const struct error *error, void *context)
{
    struct kube_controller *controller = context;

    controller->leads = false;
    update_queue(controller);
    if (controller->options.trouble)
        controller->options.trouble(error, 0, controller->options.context);
}

static void start_lease(struct kube_controller *controller)
{
    struct kube_lease_options options = *controller->options.lease;

    options.acquired = lease_acquired;
    options.lost = lease_lost;
    options.context = controller;
    controller->lease = kube_lease_new(controller->client, &options);
}

static void controller_work(struct kube_queue *queue, const char *key, void *context)
{
    struct kube_controller *controller = context;

    /* The lease may have expired before its timer has paused the queue. */
    if (!kube_controller_is_leading(controller)) {
        kube_queue_add_after(queue, key, NOT_LEADING_USEC);
        kube_queue_done(queue, key, KUBE_WORK_DONE);
        return;
    }
    controller->options.reconcile(controller, key, controller->options.context);
}

struct kube_controller *kube_controller_new(struct kube_client *client,
                                            const struct kube_controller_options *options)
{
    struct kube_controller *controller = allocate(sizeof *controller);
    const struct kube_queue_options queue = {.at_once = options->at_once,
                                             .retry_least_msec = options->retry_least_msec,
                                             .retry_most_msec = options->retry_most_msec,
                                             .paused = true,
                                             .work = controller_work,
                                             .context = controller};

    assert(options->source_count > 0 && options->reconcile);
    controller->client = client;
    controller->options = *options;
    controller->queue = kube_queue_new(kube_client_loop(client), &queue);
    controller->followed = allocate(options->source_count * sizeof *controller->followed);
    if (options->lease)
        start_lease(controller);
    for (size_t i = 0; i < options->source_count; i++)
        follow_source(controller, &options->sources[i], &controller->followed[i]);
    controller->options.sources = NULL;
    return controller;
}

void kube_controller_free(struct kube_controller *controller)
{
    if (!controller)
        return;
    for (size_t i = 0; i < controller->options.source_count; i++) {
        kube_reflector_free(controller->followed[i].reflector);
        kube_cache_free(controller->followed[i].cache);
    }
    kube_lease_free(controller->lease);
    kube_queue_free(controller->queue);
    free(controller->followed);
    free(controller);
}

static void lease_released(void *context)
{
    const struct kube_controller *controller = context;

    controller->resigned(controller->resigned_context);
}

void kube_controller_resign(struct kube_controller *controller, void (*resigned)(void *context),
                            void *context)
{
    controller->resigned = resigned;
    controller->resigned_context = context;
    update_queue(controller);
    if (controller->lease)
        kube_lease_release(controller->lease, lease_released);
    else
        resigned(context);
}

const struct kube_cache *kube_controller_cache(const struct kube_controller *controller,
                                               size_t source)
{
    assert(source < controller->options.source_count);
    return controller->followed[source].cache;
}

void kube_controller_add(struct kube_controller *controller, const char *key)
{
    kube_queue_add(controller->queue, key);
}

void kube_controller_add_after(struct kube_controller *controller, const char *key,
                               uint64_t delay_usec)
{
    kube_queue_add_after(controller->queue, key, delay_usec);
}

void kube_controller_done(struct kube_controller *controller, const char *key,
                          enum kube_outcome outcome)
{
    kube_queue_done(controller->queue, key, outcome);
}

bool kube_controller_is_synced(const struct kube_controller *controller)
{
    return controller->synced;
}

bool kube_controller_is_leading(const struct kube_controller *controller)
{
    return !controller->options.lease ||
           (controller->lease && kube_lease_is_acquired(controller->lease));
}

uint64_t kube_controller_last_answer(const struct kube_controller *controller)
{
    uint64_t earliest = LOOP_NEVER;

    for (size_t i = 0; i < controller->options.source_count; i++) {
        uint64_t answer = kube_reflector_counts(controller->followed[i].reflector).last_answer_usec;

        earliest = answer < earliest ? answer : earliest;
    }
    return earliest;
}
